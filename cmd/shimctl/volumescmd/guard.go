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
	"kineshim/internal/config"
	"kineshim/internal/timers"
	"kineshim/k3s/k3smove"
	"kineshim/volumes"
	"kineshim/volumes/guard"
)

const (
	// listTimeout limits how long a hanging destination delays k3s's first start.
	listTimeout = 30 * time.Second
	// daemonAttempts, a second apart, let the first start outlast a restart of the daemon.
	daemonAttempts = 120
)

// loadMachine is a variable so that tests can describe another machine.
var loadMachine = k3shost.Load

func newGuard(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "guard", Short: "for k3s.service: block volumes that have a backup, but no files", Args: command.NoArgs,
		Example: "  sudo shimctl volumes guard",
		Hidden:  true,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			machine, err := loadMachine(a, config.DefaultNodeFile)
			if err != nil && hasVolumeState() {
				fmt.Fprintln(a.Stderr, "shimctl: warning: can't check the volumes:", err)
			}
			if err != nil || !k3smove.UsesNode(machine.K3s, machine.Config) {
				return nil // the package alone must not stop k3s; doctor reports a configuration that can't be read
			}
			first := !machine.K3s.HasData
			if !first && !hasVolumeState() {
				return nil
			}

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
	_, err := os.Stat(stateDir())
	return !errors.Is(err, fs.ErrNotExist)
}

func guardStart(ctx context.Context, a *command.App, first bool) error {
	host, err := volumes.LoadHost(hostRoot)
	if err != nil {
		return err
	}
	for _, warning := range host.Warnings {
		fmt.Fprintln(a.Stderr, "shimctl: warning:", warning)
	}

	s, enabled, err := awaitDatastore(ctx, a, first)
	if err != nil {
		return errors.Join(err, guard.WithoutDatastore(host, a.Stdout))
	}
	defer s.node.Close()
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
	switch err := guard.BeforeStart(ctx, host, s.kv, stored.all, a.Stdout); {
	case err != nil && first && enabled:
		return fmt.Errorf("%w\nTo start k3s anyway: sudo shimctl volumes disable", err)
	case err != nil:
		s.warn(err)
	}
	return nil
}

// awaitDatastore waits for as long as the daemon answers, since k3s would have to wait too.
func awaitDatastore(ctx context.Context, a *command.App, first bool) (s *session, enabled bool, _ error) {
	for attempt := 0; ; attempt++ {
		n, err := a.Open(ctx)
		if err == nil {
			s = newSession(a, n)
			if enabled, err = volumes.Enabled(ctx, s.kv); err == nil {
				return s, enabled, nil
			}
			n.Close()
		} else if !first || attempt >= daemonAttempts {
			return nil, false, err
		}
		if attempt == 0 {
			fmt.Fprintln(a.Stdout, "k3s waits for the datastore:", err)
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
	host, err := volumes.LoadHost(hostRoot)
	if err != nil {
		return err
	}
	return guard.Retire(ctx, host, s.kv, s.app.Stderr)
}
