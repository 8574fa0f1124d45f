package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kineshim/enroll"
	"kineshim/internal/cli"
	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/config"
	"kineshim/internal/process/service"
	"kineshim/internal/record"
	"kineshim/raftwitness/join"
)

var errDryRun = errors.New("--dry-run only works with tokens, not with enrollment files. Nothing was changed")

func (o *options) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use: "kineshim",
		Long: `kineshim is a Kubernetes datastore for two servers and a witness. It runs on each server.

Without a command, it runs the daemon with --config; other flags override that file. On SIGTERM, it
hands over the primary's role, then stops. Commands for a running cluster are in shimctl.`,
		Example: `  kineshim init --k3s --vip ADDRESS    create a cluster, as root, on the first server
  echo TOKEN | kineshim join           join it on the second server
  kineshim --config FILE               run the daemon
  kineshim --config FILE --check       check the configuration`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("unknown command %q. Commands for a running cluster are in shimctl", args[0])
			}
			return o.requireConfig(cmd, args)
		},
		PersistentPreRun: func(cmd *cobra.Command, _ []string) {
			o.Config, o.Warn = cmp.Or(o.Config, config.DefaultNodeFile), cli.Warner(cmd)
		},
		RunE: o.action(o.serve),
	}
	all := root.PersistentFlags()
	all.StringVar(&o.Config, "config", "", "the configuration `file`; all commands but clean-up default to "+
		config.DefaultNodeFile)
	all.BoolVar(&o.Check, "check", false, "only check the configuration, and change nothing")
	all.Bool("version", false, "print the version")
	o.addOverrides(root.Flags())
	root.AddCommand(o.initCommand(), o.joinCommand(), o.tokenCommand(), o.operatorCommand(), o.cleanUpCommand(),
		o.reloadCommand())
	return root
}

func (o *options) initCommand() *cobra.Command {
	backup := pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd := &cobra.Command{
		Use:   "init",
		Short: "create a cluster, with this machine as its first server",
		Long: `init creates a cluster, starts the service, and prints the commands for the other two machines.
Run it as root. It writes the configuration from the flags, unless the file exists. To a file that
lacks accept_plain_text, it adds that key as false.

With --k3s, it also configures k3s, here and on the server that joins, and generates k3s's server
token and agent token. To recover a k3s cluster on new machines, pass its old server token in
--k3s-token-file or K3S_TOKEN. A k3s that already has data keeps its tokens and its configuration,
until shimctl k3s migrate moves it.

With --from, the new cluster restores a backup: its keys, alarms, application databases and virtual
addresses. If the backup has k3s's tokens, that implies --k3s. init first downloads and verifies
all of it. The cluster then continues to back up to the same place, in a new history.

With --witness, the witness is outside the site, and needs no route to the servers. The cluster
starts when the other server has joined, and init prints a pipe that then enrolls the witness.

With --enrolments, it uses no tokens: the configuration must name all members, and init writes an
enrolment file for each of the other two.`,
		Example: `  kineshim init                        at the address of the default route
  kineshim init --k3s --vip 192.168.1.50
  kineshim init --advertise 192.168.1.10 --vip 192.168.1.50/24
  kineshim init --witness vps.example.org
  kineshim init --from /mnt/nas/kineshim --recovery-key-file FILE
  kineshim init --config FILE --enrolments DIR`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := cmp.Or(o.checkBackupFlags(backup), o.checkWitness(cmd)); err != nil {
				return err
			}
			if o.DryRun && o.Enrolments != "" {
				return errDryRun
			}
			if !o.K3s && o.From.To == "" && o.K3sTokenFile+o.K3sAgentTokenFile != "" {
				return errors.New("--k3s-token-file and --k3s-agent-token-file need --k3s")
			}
			return cmp.Or(refuseArguments(args), o.checkValidFor(join.DefaultValidFor, join.MaxValidFor))
		},
		RunE: o.enrolAction(func(cmd *cobra.Command) error {
			if o.From.To != "" {
				o.VIPGiven = cmd.Flags().Changed("vip")
				return o.InitFromBackup(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			if o.Enrolments == "" {
				return o.InitWithTokens(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout())
			}
			warnUnused(cmd, "--enrolments", "advertise", "valid-for")
			return o.InitWithFiles(cmd.Context(), cmd.OutOrStdout())
		}),
	}
	f := cmd.Flags()
	o.addMachine(f)
	o.addWitness(f)
	f.Var(cli.List(&o.VIP), "vip", "virtual `address` for the primary, such as 192.168.1.50/24, which serves the "+
		"Kubernetes API at port 7443; can be repeated")
	f.DurationVar(&o.ValidFor, "valid-for", 0, "lifetime of the tokens (default 2h)")
	f.BoolVar(&o.K3s, "k3s", false, "configure k3s on both servers")
	f.StringVar(&o.K3sTokenFile, "k3s-token-file", "", "`file` with an existing server token for k3s (default $K3S_TOKEN)")
	f.StringVar(&o.K3sAgentTokenFile, "k3s-agent-token-file", "", "`file` with an existing agent token for k3s "+
		"(default $K3S_AGENT_TOKEN)")
	f.StringVar(&o.Enrolments, "enrolments", "", "write enrolment files to this `directory` instead of printing tokens")
	backup.StringVar(&o.From.To, "from", "", "restore the backup at this `destination`")
	o.From.Add(backup)
	o.From.AddVersions(backup)
	o.Moment.Add(backup)
	backup.BoolVar(&o.Rehearsal, "rehearsal", false,
		"only test the recovery: run no pod, write nothing to the destination, and use no old alarms or addresses")
	f.AddFlagSet(backup)
	return cmd
}

// checkBackupFlags keeps init from creating an empty cluster for someone who wants a restored one.
func (o *options) checkBackupFlags(backup *pflag.FlagSet) (err error) {
	backup.VisitAll(func(f *pflag.Flag) {
		if f.Changed && o.From.To == "" {
			err = fmt.Errorf("--%s needs --from DESTINATION", f.Name)
		}
	})
	if o.From.To != "" && o.Enrolments != "" {
		return errors.New("--from only works with tokens: omit --enrolments")
	}
	return err
}

func (o *options) joinCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join [ENROLMENT]",
		Short: "join a cluster as its second server",
		Long: `join reads a token from standard input, writes the certificates and the configuration, starts the
service, and waits until automatic failover is armed. Run it as root.

Instead of a token, it takes a file from "kineshim init --enrolments" or "shimctl node replace".`,
		Example: `  echo TOKEN | kineshim join
  echo TOKEN | kineshim join --dry-run
  kineshim join --config FILE node2.json`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			switch o.Enrolment = args[0]; {
			case join.IsToken(o.Enrolment):
				return errors.New("other users can read the command line: pass the token on standard input instead: " +
					"echo TOKEN | kineshim join")
			case o.DryRun && o.Enrolment != "":
				return errDryRun
			}
			return refuseArguments(args[1:])
		},
		RunE: o.enrolAction(func(cmd *cobra.Command) error {
			if o.Enrolment != "" {
				warnUnused(cmd, "an enrolment file", "advertise")
			}
			return o.Join(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout())
		}),
	}
	o.addMachine(cmd.Flags())
	return cmd
}

func (o *options) tokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "print new tokens for the machines that have not joined yet",
		Example: `  kineshim token                       after the tokens have expired
  kineshim token --for data            also forget the server that has used its token
  kineshim token --witness HOST        use a remote witness after all`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := o.checkWitness(cmd); err != nil {
				return err
			}
			if o.ForRole != "" && o.ForRole != string(record.Data) && o.ForRole != string(record.Witness) {
				return fmt.Errorf("--for=%s: must be data or witness", o.ForRole)
			}
			return cmp.Or(refuseArguments(args), o.checkValidFor(join.DefaultValidFor, join.MaxValidFor))
		},
		RunE: o.action(func(cmd *cobra.Command) error {
			return service.ExplainRoot(o.NewTokens(cmd.Context(), cmd.OutOrStdout()), cmd.CommandPath())
		}),
	}
	o.addWitness(cmd.Flags())
	cmd.Flags().StringVar(&o.ForRole, "for", "", "only for this `role`: data or witness")
	cmd.Flags().DurationVar(&o.ValidFor, "valid-for", 0, "lifetime of the tokens (default 2h)")
	return cmd
}

func (o *options) operatorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "operator NAME",
		Short: "write credentials for shimctl on another machine",
		Example: `  kineshim operator alice --may look   status and history
  kineshim operator bob --may act      also switch over, pause, and force a promotion`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || args[0] == "" {
				return errors.New("operator needs a name: kineshim operator NAME --may look")
			}
			o.Operator = args[0]
			return cmp.Or(refuseArguments(args[1:]),
				o.checkValidFor(enroll.DefaultOperatorValidFor, enroll.MaxOperatorValidFor))
		},
		RunE: o.action(func(cmd *cobra.Command) error {
			return service.ExplainRoot(o.CreateOperator(cmd.Context(), cmd.OutOrStdout()), cmd.CommandPath())
		}),
	}
	cmd.Flags().StringVar(&o.May, "may", "", "the operator's `permission`: look or act")
	cmd.Flags().StringVar(&o.Out, "out", "", "the `file` to write (default NAME.json)")
	cmd.Flags().DurationVar(&o.ValidFor, "valid-for", 0, "lifetime of the credentials (default 2160h)")
	return cmd
}

func (o *options) cleanUpCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clean-up --config FILE",
		Short: "clean up after a killed kineshim process",
		Long: `clean-up stops PostgreSQL and removes the virtual addresses that a killed kineshim has left
behind. It refuses to run while kineshim is running.`,
		Args: o.requireConfig,
		RunE: o.action(o.cleanUp),
	}
	// Units may pass the service's flags, and the file may only be valid with them.
	o.addOverrides(cmd.Flags())
	return cmd
}

func (o *options) reloadCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "reload",
		Short: "make the running daemon read its configuration file again",
		Long: `reload makes the running daemon validate its file, and apply the keys that need no restart. It
prints which keys were applied, and which ones wait for a restart. If the file is invalid, it prints
the errors and changes nothing. "systemctl reload kineshim" runs it.`,
		Args: func(_ *cobra.Command, args []string) error { return refuseArguments(args) },
		RunE: o.action(o.reload),
	}
}

// addMachine adds the flags of init and join.
func (o *options) addMachine(f *pflag.FlagSet) {
	f.StringVar(&o.Advertise, "advertise", "", "this machine's `address` for the other members, with ports 2384, "+
		"2383 and 5433")
	f.StringVar(&o.Name, "name", "", "this machine's `name` in the cluster (default: the host name)")
	f.StringVar(&o.DataDir, "data-dir", config.DefaultNodeDir, "the server's data `directory`")
	f.BoolVar(&o.DryRun, "dry-run", false, "print what would be done, and change nothing")
	o.addOverrides(f)
}

func (o *options) addWitness(f *pflag.FlagSet) {
	f.StringVar(&o.Witness, "witness", "", "use a witness outside the site, at `HOST[:PORT]` (default port 2384)")
}

// checkWitness validates --witness, and adds the default port.
func (o *options) checkWitness(cmd *cobra.Command) (err error) {
	switch {
	case !cmd.Flags().Changed("witness"):
		return nil
	case o.Enrolments != "":
		return errors.New("--witness only works with tokens: omit --enrolments")
	case o.ForRole != "":
		return errors.New("--witness and --for can't be combined")
	}

	if o.Witness, err = witnesspipe.ParseAddress(o.Witness); err != nil {
		return fmt.Errorf("--witness: %w", err)
	}
	return nil
}

// addOverrides adds the flags that set keys of the configuration.
func (o *options) addOverrides(f *pflag.FlagSet) {
	f.StringVar(&o.ClientListen, "client-listen", "", "serve the etcd API on these `addresses`, separated by commas: "+
		"HOST:PORT, http://HOST:PORT or https://HOST:PORT")
	f.StringVar(&o.TLS.CertFile, "cert-file", "", "certificate `file` of the etcd API")
	f.StringVar(&o.TLS.KeyFile, "key-file", "", "key `file` of the etcd API")
	f.StringVar(&o.TLS.TrustedCAFile, "trusted-ca-file", "", "CA `file` that verifies client certificates")
	f.BoolVar(&o.TLS.ClientCertAuth, "client-cert-auth", false, "require a client certificate from that CA")
	f.StringVar(&o.HTTPListen, "http-listen", "", "serve health checks, metrics and the status page on `host:port`")
	f.StringVar(&o.APIServerListen, "apiserver-listen", "", "balance the Kubernetes API on `host:port`, such as :7443")
	f.StringVar(&o.Engine, "engine", "", "the engine's `name`: native, or kine as a fallback")
	f.StringVar(&o.LogLevel, "log-level", "", "the log `level`: debug, info, warn or error")
	f.DurationVar(&o.MaxWait, "max-wait", 0, "how long a request waits for a primary (default 10s)")
}

// action runs f or, with --check, only checks the configuration.
func (o *options) action(f func(*cobra.Command) error) func(*cobra.Command, []string) error {
	return cli.Action(func(cmd *cobra.Command) error {
		if o.Check {
			return service.ExplainRoot(o.check(cmd), "kineshim --check")
		}
		return f(cmd)
	})
}

// enrolAction runs init or join. They handle --check themselves, since the file may not exist yet.
func (o *options) enrolAction(f func(*cobra.Command) error) func(*cobra.Command, []string) error {
	return cli.Action(func(cmd *cobra.Command) error { return service.ExplainRoot(f(cmd), cmd.CommandPath()) })
}

func (o *options) requireConfig(_ *cobra.Command, args []string) error {
	if o.Config == "" {
		return errors.New("--config is missing")
	}
	return refuseArguments(args)
}

func refuseArguments(args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("unknown argument %q", args[0])
	}
	return nil
}

// checkValidFor applies the default and the limit of --valid-for.
func (o *options) checkValidFor(def, limit time.Duration) error {
	if o.ValidFor = cmp.Or(o.ValidFor, def); o.ValidFor < time.Minute || o.ValidFor > limit {
		return fmt.Errorf("--valid-for=%v is outside %v to %v", o.ValidFor, time.Minute, limit)
	}
	return nil
}

// warnUnused warns about flags that have no effect in one mode of a command.
func warnUnused(cmd *cobra.Command, mode string, flags ...string) {
	for _, name := range flags {
		if cmd.Flags().Changed(name) {
			cli.Warner(cmd)(fmt.Sprintf("--%s is ignored with %s", name, mode))
		}
	}
}
