package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"kineshim/internal/cli"
	"kineshim/internal/config"
	"kineshim/internal/process/service"
	"kineshim/raftwitness/join"
)

var errDryRun = errors.New("--dry-run is for join with a token only. Nothing was changed")

func (o *options) rootCommand() *cobra.Command {
	root := o.configuredCommand("raftwitness", "", o.serve)
	root.Long = `raftwitness is the third voter of kineshim clusters. It needs little memory, holds no data, and
rarely writes to disk. Without a command, it runs the witness in --config.`
	root.Example = `  echo TOKEN | raftwitness join        join a cluster, as root, with the token from "kineshim init"
  raftwitness status                   show each cluster
  raftwitness --config FILE            run the witness
  raftwitness --config FILE --check    check the configuration`
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		o.Config, o.Warn = cmp.Or(o.Config, os.Getenv(configEnv), config.DefaultWitnessFile), cli.Warner(cmd)
	}
	all := root.PersistentFlags()
	all.StringVar(&o.Config, "config", "", "the configuration `file`; commands default to "+config.DefaultWitnessFile)
	all.BoolVar(&o.Check, "check", false, "only check the configuration, and change nothing")
	all.StringVar(&o.HTTPListen, "http-listen", "", "`host:port` of the health checks, metrics and status page")
	all.Bool("version", false, "print the version")
	root.AddCommand(o.joinCommand(), o.runCommand(), o.statusCommand(), o.renameCommand(), o.leaveCommand(),
		o.configuredCommand("reload", "make the running witness validate and apply its configuration file", o.reload),
		o.configuredCommand("notify-test", "send a test message to each alarm channel, as the service's user",
			o.notifyTest))
	return root
}

// configuredCommand returns a command that needs an existing configuration. With --check, it only
// checks that.
func (o *options) configuredCommand(use, short string, f func(*cobra.Command) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 && o.Config == "" && !cmd.HasParent() {
				return errors.New("--config is missing")
			}
			return cobra.NoArgs(cmd, args)
		},
		RunE: cli.Action(func(cmd *cobra.Command) error {
			if o.Check {
				return service.ExplainRoot(o.check(cmd), "raftwitness --check")
			}
			return f(cmd)
		}),
	}
}

func (o *options) statusCommand() *cobra.Command {
	cmd := o.configuredCommand("status", "show what is up in each cluster, and what to do", o.status)
	cmd.RunE = cli.Action(o.status) // --check has its own meaning here
	cmd.Flags().BoolVar(&o.Check, "check", false, "fail unless every cluster is healthy")
	cmd.Flags().BoolVar(&o.wide, "wide", false, "also show an outage's reasons and last resorts")
	cmd.Flags().StringVar(&o.onlySite, "site", "", "show only the cluster with this `name` or ID, in detail")
	return cmd
}

func (o *options) joinCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join [ENROLMENT]",
		Short: "join a cluster as its witness",
		Long: `join reads a token from standard input, writes the certificate and, if it is missing, the
configuration, and starts the service. Run it as root. A witness can join several clusters.

Instead of a token, it takes a file from "kineshim init --enrolments" or "shimctl witness replace".
With -, it reads that from standard input, which is how a remote witness joins. A new configuration
then listens on the port that the servers dial.`,
		Example: `  echo TOKEN | raftwitness join
  echo TOKEN | raftwitness join --dry-run
  raftwitness join witness.json
  sudo shimctl witness replace --remote --raft HOST --out - | ssh HOST sudo raftwitness join -`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			switch o.Enrolment = args[0]; {
			case join.IsToken(o.Enrolment):
				return errors.New("other users of this machine can read the command line. Pass the token on standard " +
					"input: echo TOKEN | raftwitness join")
			case o.DryRun && o.Enrolment != "":
				return errDryRun
			case len(args) > 1:
				return fmt.Errorf("unknown argument %q", args[1])
			}
			return nil
		},
		RunE: cli.Action(func(cmd *cobra.Command) error {
			return service.ExplainRoot(o.Join(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout()), cmd.CommandPath())
		}),
	}
	f := cmd.Flags()
	f.StringVar(&o.Advertise, "advertise", "", "this machine's `address` for the other members, with port 2384")
	f.StringVar(&o.Listen, "listen", "", "`[HOST]:PORT` for a new configuration, such as the target of a forwarded port")
	f.StringVar(&o.Name, "name", "", "this machine's `name` in its clusters (default: the host name)")
	f.StringVar(&o.Site, "site", "", "the cluster's `name` in this witness's status, page, metrics and alarms")
	f.StringVar(&o.DataDir, "data-dir", config.DefaultWitnessDir, "the witness's data `directory`")
	f.BoolVar(&o.DryRun, "dry-run", false, "print what would be done, and change nothing")
	return cmd
}
