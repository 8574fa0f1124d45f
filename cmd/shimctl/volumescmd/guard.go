package volumescmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"kineshim/backup/backupflags"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/cmd/shimctl/k3smove"
	"kineshim/internal/config"
	"kineshim/internal/timers"
	"kineshim/volumes"
	"kineshim/volumes/guard"
)

// listTimeout limits how long a hanging destination delays k3s's first start.
const listTimeout = 30 * time.Second

func newGuard(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "guard", Short: "for k3s.service: block volumes that have a backup, but no files", Args: command.NoArgs,
		Example: "  sudo shimctl volumes guard",
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			machine, err := k3shost.Load(a, config.DefaultNodeFile)
			if err != nil || !k3smove.UsesNode(machine.K3s, machine.Config) {
				return nil // the package alone must not stop k3s; doctor reports a configuration that can't be read
			}
			first := !machine.K3s.HasData
			if !first && !hasVolumeState() {
				return nil
			}
			a.Sockets = []string{machine.Config.ControlSocket}
			err = guardStart(ctx, a, first)
			if err != nil && !first { // this server has its files, and the cluster may depend on its k3s
				fmt.Fprintln(a.Stderr, "shimctl: warning: can't check the volumes:", err)
				return nil
			}
			return err
		}),
	}
}

func hasVolumeState() bool {
	_, err := os.Stat(volumes.StateDir)
	return !errors.Is(err, fs.ErrNotExist)
}

func guardStart(ctx context.Context, a *command.App, first bool) error {
	s, enabled, err := awaitDatastore(ctx, a)
	if err != nil {
		return err
	}
	defer s.node.Close()
	host, err := volumes.LoadHost("/")
	if err != nil {
		return err
	}
	var stored storedBackups
	if first && enabled { // the recovered catalog may be older than a volume's first backup
		limited, cancel := context.WithTimeout(ctx, listTimeout)
		defer cancel()
		if stored, err = s.readBackups(limited, &backupflags.Destination{}); err != nil {
			s.warn(fmt.Errorf("only the backups that the datastore lists are considered: %w", err))
		} else {
			defer stored.Close()
		}
	}
	return guard.BeforeStart(ctx, host, s.kv, stored.all, a.Stdout)
}

// awaitDatastore waits for as long as the daemon answers, since k3s would have to wait too.
func awaitDatastore(ctx context.Context, a *command.App) (s *session, enabled bool, _ error) {
	for attempt := 0; ; attempt++ {
		n, err := a.Open(ctx)
		if err != nil {
			return nil, false, err
		}
		s = newSession(a, n)
		if enabled, err = volumes.Enabled(ctx, s.kv); err == nil {
			return s, enabled, nil
		}
		n.Close()
		if attempt == 0 {
			s.warn(fmt.Errorf("k3s waits for the datastore: %w", err))
		}
		if !timers.Sleep(ctx, time.Second) {
			return nil, false, ctx.Err()
		}
	}
}

// retire is for the timer. It doesn't depend on the setting, because restores don't.
func (s *session) retire(ctx context.Context) error {
	if !hasVolumeState() {
		return nil
	}
	host, err := volumes.LoadHost("/")
	if err != nil {
		return err
	}
	return guard.Retire(ctx, host, s.kv, s.app.Stderr)
}
