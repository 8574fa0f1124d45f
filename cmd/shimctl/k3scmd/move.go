package k3scmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/cmd/shimctl/transfercmd"
	"kineshim/internal/process/service"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3smove"
)

// defaultK3sWait is enough for a large cluster on a slow machine.
const defaultK3sWait = 5 * time.Minute

// moveFlags are the flags of migrate, leave and repair.
type moveFlags struct {
	k3smove.Options
	config, tokenFile string
	incomplete        bool
}

func (f *moveFlags) addTo(cmd *cobra.Command) {
	addConfigFlag(cmd, &f.config)
	cmd.Flags().BoolVar(&f.DryRun, "dry-run", false, "show what would be done, and change nothing")
	cmd.Flags().BoolVar(&f.Yes, "yes", false, "skip the confirmation")
	cmd.Flags().DurationVar(&f.Wait, "wait", defaultK3sWait, "timeout for k3s to become ready")
}

func (f *moveFlags) addTokenFile(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.tokenFile, "token-file", "",
		"`file` with the server token of the data, if this server doesn't have it")
}

func newMigrate(a *command.App) *cobra.Command {
	var f moveFlags
	var undo bool
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "move this server's k3s from SQLite, embedded etcd or a database into kineshim",
		Long: `migrate moves the k3s on this server into kineshim, with all its data and its tokens. It shows its
plan and asks for confirmation. Then it stops k3s, backs it up, imports the data, switches k3s's
configuration, starts k3s, and verifies it. Pods keep running.

If a step fails, migrate goes back to the old datastore. If migrate is killed, run it again.

If the cluster has other servers, stop k3s on them first; migrate is refused (exit code 5) while one
runs. Afterwards, run it on the other kineshim server too, where it only switches the configuration.

--undo returns to the old datastore as it was, without the changes since the migration. To keep
those, use shimctl k3s leave. See docs/start/migrate.md.`,
		Example: `  sudo shimctl k3s migrate --dry-run
  sudo shimctl k3s migrate
  sudo shimctl k3s migrate --replace    k3s was started on an empty kineshim by mistake`,
		Args: func(cmd *cobra.Command, args []string) error {
			if undo && (f.Replace || f.incomplete || f.tokenFile != "") {
				return errors.New("--undo can't be combined with --replace, --incomplete or --token-file")
			}
			return command.NoArgs(cmd, args)
		},
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if undo {
				return onK3sHost(ctx, a, f, false, (*k3smove.Host).Undo)
			}
			return onK3sHost(ctx, a, f, true, (*k3smove.Host).Migrate)
		}),
	}
	f.addTo(cmd)
	f.addTokenFile(cmd)
	cmd.Flags().BoolVar(&undo, "undo", false, "go back to the datastore from before the migration")
	cmd.Flags().BoolVar(&f.Replace, "replace", false, "replace the keys in kineshim, after saving a snapshot of them")
	cmd.Flags().BoolVar(&f.incomplete, "incomplete", false, "continue even if etcd's last writes are only in its WAL")
	return cmd
}

func newLeave(a *command.App) *cobra.Command {
	var f moveFlags
	to := transfercmd.ToSQLite
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "move this server's k3s from kineshim to SQLite or embedded etcd",
		Long: `leave makes this server a k3s of its own, with all of Kubernetes' current data. It shows its plan
and asks for confirmation. Then it stops k3s, exports the data, switches k3s's configuration, starts
k3s, and verifies it. Pods keep running, and kineshim keeps its data. Application databases stay in
kineshim: leave prints the commands that dump them. Volumes stay too, but their backups end.

If a step fails, leave goes back to kineshim. If leave is killed, run it again.

Stop k3s on the other server first; leave is refused (exit code 5) while it runs. With --to etcd,
kineshim is stopped on this server if it has one of etcd's ports. See docs/start/migrate.md.`,
		Example: `  sudo shimctl k3s leave
  sudo shimctl k3s leave --to etcd`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			// An interrupted leave may have stopped kineshim.
			return onK3sHost(ctx, a, f, false, func(h *k3smove.Host, ctx context.Context) error {
				return h.Leave(ctx, to == transfercmd.ToEtcd)
			})
		}),
	}
	f.addTo(cmd)
	cmd.Flags().Var(&to, "to", "k3s's new datastore")
	return cmd
}

func newRepair(a *command.App) *cobra.Command {
	var f moveFlags
	cmd := &cobra.Command{
		Use:   "repair",
		Short: "make this server's k3s match the datastore, after a restore",
		Long: `repair fixes a k3s that exits with "newer than datastore" or "encrypted with different token". Run it
on each server after a restore or an import. It changes nothing if k3s matches the datastore.

It decrypts k3s's keys in the datastore, configures the tokens that belong to them, and removes what
conflicts with them: newer files in server/tls and server/cred, the cached serving certificate and
its Secret, and another machine's node password. k3s recreates all of these, and copies are kept.
It also removes embedded etcd's finalizer and role from Nodes.

A running k3s is restarted if necessary. See docs/recover/snapshots.md.`,
		Example: `  sudo shimctl k3s repair
  sudo shimctl k3s repair --token-file /root/token    the data is from a cluster with another token`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			return onK3sHost(ctx, a, f, true, (*k3smove.Host).Repair)
		}),
	}
	f.addTo(cmd)
	f.addTokenFile(cmd)
	return cmd
}

// onK3sHost runs a k3smove command on this machine.
func onK3sHost(ctx context.Context, a *command.App, f moveFlags, needsNode bool,
	run func(*k3smove.Host, context.Context) error) (err error) {
	if f.Wait <= 0 {
		return exitcode.Errorf(exitcode.Usage, "--wait=%v must be positive", f.Wait)
	}
	if f.tokenFile != "" {
		if f.Token, err = k3sconfig.ReadToken(f.tokenFile); err != nil {
			return exitcode.Errorf(exitcode.Usage, "--token-file: %w", err)
		}
	}
	machine, err := k3shost.Load(a, f.config)
	if err != nil {
		return err
	}
	useSocketOf(a, machine)
	n, err := a.Open(ctx)
	if err == nil {
		defer n.Close()
	} else if needsNode {
		return err
	}
	service.OutliveLog() // a closed pipe must not end the process while k3s is stopped
	err = run(transfercmd.NewMoveHost(a, machine, n, f.Options, f.incomplete), ctx)
	if _, ok := errors.AsType[k3smove.Refusal](err); ok {
		return &exitcode.Error{Code: exitcode.Unsafe, Err: err}
	}
	return err
}
