package volumescmd

import (
	"context"
	"time"

	"kineshim/backup/backupflags"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/volumes/local"
	"kineshim/volumes/refill"
	"kineshim/volumes/restore"
)

// WithFiles is the part of shimctl backup undelete that is about volumes. It connects to k3s for f.
func WithFiles(a *command.App, n *client.Node, from *backupflags.Destination, at time.Time, flags string,
	f func(refill.Files) error) error {
	s := newSession(a, n)
	if err := s.FindK3s(); err != nil {
		return err
	}
	outliveTerminal()

	var stored *local.Stored
	defer func() {
		if stored != nil {
			_ = stored.Close() // only read
		}
	}()
	open := func(ctx context.Context) (restore.Restorer, error) {
		if stored == nil {
			if err := refuseInRehearsal(a); err != nil {
				return restore.Restorer{}, err
			}
			opened, err := s.OpenStored(ctx, from)
			if err != nil {
				return restore.Restorer{}, err
			}
			stored = &opened
		}

		r := s.Restorer(stored.Extractor())
		r.Backups = stored.All
		return r, nil
	}
	return f(refill.Files{Host: s.Host, Kube: s.Kube, KV: s.Daemon.KV(), Open: open, Run: s.Run, At: at, Flags: flags})
}
