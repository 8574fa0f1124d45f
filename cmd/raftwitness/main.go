// Command raftwitness is the third voter of a kineshim cluster: it holds no data and decides
// nothing.
package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"os/signal"
	"slices"

	"github.com/spf13/cobra"

	"kineshim/cmd/raftwitness/daemon"
	"kineshim/enroll/witnessenroll"
	"kineshim/internal/cli"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/config/reload"
	"kineshim/internal/fsutil"
	"kineshim/internal/process/journald"
	"kineshim/internal/process/service"
	"kineshim/status/secretcheck"
)

// packagedUser runs the packaged service. Tests replace it with a user that exists.
var packagedUser = "raftwitness"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), service.StopSignals()...)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run returns the exit code: 0 for success, 1 for a failure, 2 for wrong arguments.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return cli.Run(ctx, new(options).rootCommand(), args, stdin, stdout, stderr)
}

// options is the command line.
type options struct {
	witnessenroll.Options
	// onlySite limits the status to one cluster.
	onlySite string
	// wide keeps the status of an outage from being shortened.
	wide bool
}

// load returns the configuration with the flags applied, and its misread values.
func (o *options) load() (config.Witness, configcheck.Problems, error) {
	cfg, err := config.LoadWitness(o.Config)
	misread, err := configcheck.Parsed(err)
	if err == nil && o.HTTPListen != "" {
		cfg.HTTPListen = o.HTTPListen
		err = cfg.Validate()
	}
	return cfg, misread, err
}

func (o *options) serve(cmd *cobra.Command) error { return o.serveUntil(cmd.Context(), cmd) }

func (o *options) serveUntil(ctx context.Context, cmd *cobra.Command) error {
	cfg, misread, err := o.load()
	if err != nil {
		return err
	}
	if err := service.RefuseRoot(packagedUser, cfg.DataDir, "*/raft*"); err != nil {
		return err
	}

	file := &daemon.File{Path: o.Config, Config: cfg, Load: o.loadForReload}
	output := journald.NewQueue(cmd.ErrOrStderr())
	defer output.Flush()
	log := cfg.Log.AdjustableLogger(output, &file.LogLevel)
	slices.Concat(misread, configcheck.Witness(cfg, secretcheck.Files), witnessenroll.CheckMembers(cfg)).Log(o.Config, log)
	return daemon.Serve(ctx, file, log)
}

func (o *options) loadAndValidate(ctx context.Context) (config.Witness, configcheck.Problems, error) {
	cfg, misread, err := o.load()
	if err != nil {
		return cfg, nil, err
	}
	return cfg, append(misread, witnessenroll.Validate(ctx, cfg)...), nil
}

// loadForReload only warns of unknown members. An entry for a site that has left must not block a
// change of alarms.
func (o *options) loadForReload(ctx context.Context) (config.Witness, configcheck.Problems, error) {
	cfg, all, err := o.loadAndValidate(ctx)
	if err != nil {
		return cfg, nil, err
	}

	unknown := witnessenroll.CheckMembers(cfg)
	unknown.Tolerate(configcheck.Any)
	return cfg, append(all, unknown...), nil
}

func (o *options) reload(cmd *cobra.Command) error {
	cfg, _, err := o.load()
	return service.ExplainRoot(reload.Request(cmd.Context(), cfg.DataDir, err, cmd.OutOrStdout()), cmd.CommandPath())
}

func (o *options) check(cmd *cobra.Command) error {
	cfg, all, err := o.loadAndValidate(cmd.Context())
	if err != nil {
		return err
	}
	all = append(all, witnessenroll.CheckMembers(cfg)...)
	if at, err := net.ResolveTCPAddr("tcp", cfg.Listen); err == nil && at.IP.IsLoopback() {
		all.Warn("listen", "%s is %s here, where no other machine can connect", cfg.Listen, at.IP)
	}
	if why := fsutil.VolatileWarning(cfg.DataDir); why != "" {
		all.Warn("", "%s", why)
	}
	return all.Conclude(o.Config, cmd.OutOrStdout(), o.Warn)
}

func (o *options) status(cmd *cobra.Command) error {
	cfg, misread, err := o.load()
	if err != nil {
		if !errors.Is(err, fs.ErrPermission) {
			err = o.explainService(cmd.Context(), err)
		}
		return service.ExplainRoot(err, cmd.CommandPath())
	}
	misread.Print(o.Warn)
	flags := statusOptions{site: o.onlySite, check: o.Check, wide: o.wide}
	code, err := status(cmd.Context(), cfg, flags, cmd.OutOrStdout())
	switch {
	case err != nil:
		return o.explainService(cmd.Context(), err)
	case code != 0:
		return cli.Exit{Code: code}
	}
	return nil
}

func (o *options) notifyTest(cmd *cobra.Command) error {
	cfg, misread, err := o.load()
	if err != nil {
		return err
	}
	misread.Print(o.Warn)
	err = tryAlarms(cmd.Context(), o.Config, cfg, cmd.OutOrStdout(), cmd.ErrOrStderr())
	if errors.Is(err, errExplained) {
		return cli.Exit{Code: 1}
	}
	return err
}
