// Command kineshim runs a data node: an etcd v3 endpoint backed by its own PostgreSQL, and a Raft
// voter.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"

	"github.com/spf13/cobra"

	"kineshim/backup/store/dirstore"
	"kineshim/cmd/kineshim/daemon"
	"kineshim/enroll"
	"kineshim/internal/cli"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/config/reload"
	"kineshim/internal/process/journald"
	"kineshim/internal/process/pgenv"
	"kineshim/internal/process/service"
)

// packagedUser runs the packaged service. Tests replace it with a user that exists.
var packagedUser = "kineshim"

func main() {
	pgenv.Hide()
	daemon.RunDeathwatch(os.Args[1:])
	dirstore.Isolate(os.Args[1:])
	ctx, stop := signal.NotifyContext(context.Background(), service.StopSignals()...)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run returns the exit code: 0 for success, 1 for a failure, 2 for a wrong command line.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return cli.Run(ctx, new(options).rootCommand(), args, stdin, stdout, stderr)
}

// options are the command line's flags and arguments.
type options struct{ enroll.Options }

// configured loads the configuration, applies the flags, and calls f with it and its misread
// values.
func (o *options) configured(f func(config.Node, configcheck.Problems) error) error {
	cfg, misread, err := o.load()
	if err == nil {
		err = f(cfg, misread)
	}
	return service.ExplainAccess(err, cfg.DataDir)
}

func (o *options) load() (config.Node, configcheck.Problems, error) {
	cfg, err := config.LoadNode(o.Config)
	misread, err := configcheck.Parsed(err)
	if err == nil {
		_, err = o.Flags.Apply(&cfg)
	}
	return cfg, misread, err
}

func (o *options) serve(cmd *cobra.Command) error {
	return o.configured(func(cfg config.Node, misread configcheck.Problems) error {
		if cfg.Postgres.OSUser != packagedUser {
			if err := service.RefuseRoot(packagedUser, cfg.DataDir, "raft*/raft.db"); err != nil {
				return err
			}
		}
		if err := enroll.CheckClientAccess(o.Config, cfg); err != nil {
			return err
		}

		file := &daemon.File{Path: o.Config, Config: cfg, Load: o.load}
		output := journald.NewQueue(cmd.ErrOrStderr())
		defer output.Flush()
		log := cfg.Log.AdjustableLogger(output, &file.LogLevel)
		append(misread, enroll.ValidateQuickly(cfg)...).Log(o.Config, log)
		return daemon.Serve(cmd.Context(), file, log)
	})
}

func (o *options) reload(cmd *cobra.Command) error {
	cfg, _, err := o.load()
	return service.ExplainRoot(reload.Request(cmd.Context(), cfg.DataDir, err, cmd.OutOrStdout()), cmd.CommandPath())
}

func (o *options) cleanUp(cmd *cobra.Command) error {
	return o.configured(func(cfg config.Node, misread configcheck.Problems) error {
		log := cfg.Log.Logger(cmd.ErrOrStderr())
		misread.Log(o.Config, log)
		return daemon.CleanUp(cmd.Context(), cfg, log, cmd.OutOrStdout())
	})
}

func (o *options) check(cmd *cobra.Command) error {
	return o.configured(func(cfg config.Node, misread configcheck.Problems) error {
		problems, err := daemon.Check(cmd.Context(), o.Config, cfg)
		if err != nil {
			return err
		}
		return append(misread, problems...).Conclude(o.Config, cmd.OutOrStdout(), o.Warn)
	})
}
