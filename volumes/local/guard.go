package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"kineshim/backup/backupflags"
	"kineshim/internal/config"
	"kineshim/internal/rootjob"
	"kineshim/internal/timers"
	"kineshim/k3s/k3sconfig"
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

// Guard blocks the volumes that have a backup, but no files. Its error keeps k3s from starting, so only a
// first start gets one. load reads the configurations of kineshim and k3s.
func (m Machine) Guard(ctx context.Context, dial rootjob.Dialer,
	load func() (config.Node, k3sconfig.Server, error)) error {
	cfg, k3s, err := load()
	if err != nil && m.hasState() {
		m.Warn(fmt.Errorf("can't check the volumes: %w", err))
	}
	if err != nil || !k3smove.UsesNode(k3s, cfg) {
		return nil // the package alone must not stop k3s; doctor reports a configuration that can't be read
	}

	first := !k3s.HasData
	if !first && !m.hasState() {
		return nil
	}

	err = m.guardStart(ctx, dial, first)
	if err != nil && !first { // this server has its files, and the cluster may depend on its k3s
		m.Warn(fmt.Errorf("can't check the volumes: %w", err))
		return nil
	}
	return err
}

func (m Machine) hasState() bool {
	_, err := os.Stat(m.StateDir())
	return !errors.Is(err, fs.ErrNotExist)
}

func (m Machine) guardStart(ctx context.Context, dial rootjob.Dialer, first bool) error {
	host, err := volumes.LoadHost(m.Root)
	if err != nil {
		return err
	}
	for _, warning := range host.Warnings {
		m.Warn(warning)
	}

	d, enabled, err := m.awaitDatastore(ctx, dial, first)
	if err != nil {
		return errors.Join(err, guard.WithoutDatastore(host, m.Stdout))
	}
	defer d.Close()

	var stored []volumes.Backup
	if first && enabled { // the recovered catalog may be older than a volume's first backup
		stored = m.Session(d).listQuickly(ctx)
	}

	err = guard.BeforeStart(ctx, host, d.KV(), stored, m.Stdout)
	if err != nil && first && enabled {
		return fmt.Errorf("%w\nTo start k3s anyway: sudo shimctl volumes disable", err)
	}
	if err != nil {
		m.Warn(err)
	}
	return nil
}

// listQuickly returns the backups at the destination, as far as it can list them in time.
func (s *Session) listQuickly(ctx context.Context) []volumes.Backup {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	stored, err := s.OpenStored(ctx, &backupflags.Destination{})
	if err != nil {
		s.Warn(fmt.Errorf("only the backups that the datastore lists are considered: %w", err))
		return stored.All
	}
	defer stored.Close()
	return stored.All
}

// awaitDatastore waits for as long as the daemon answers, since k3s would have to wait too.
func (m Machine) awaitDatastore(ctx context.Context, dial rootjob.Dialer, first bool) (
	_ *rootjob.Daemon, enabled bool, _ error) {
	for attempt := 0; ; attempt++ {
		d, err := dial(ctx)
		if err == nil {
			if enabled, err = volumes.Enabled(ctx, d.KV()); err == nil {
				return d, enabled, nil
			}
			d.Close()
		} else if !first || attempt >= daemonAttempts {
			return nil, false, err
		}

		if attempt == 0 {
			fmt.Fprintln(m.Stdout, "k3s waits for the datastore:", err)
		}
		if !timers.Sleep(ctx, time.Second) {
			return nil, false, ctx.Err()
		}
	}
}
