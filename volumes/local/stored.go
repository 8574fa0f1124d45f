package local

import (
	"context"
	"errors"
	"fmt"

	"kineshim/backup/backupflags"
	"kineshim/volumes"
	"kineshim/volumes/backups"
	"kineshim/volumes/kept"
	"kineshim/volumes/restic"
	"kineshim/volumes/restore"
)

// Stored has the backups of this cluster and its ancestors, opened read-only. Call Close.
type Stored struct {
	*restic.Repository
	All []volumes.Backup
	// Downloaded, if set, gets the bytes of the current extraction so far.
	Downloaded func(bytes int64)

	machine Machine
}

// OpenStored reads the cluster's destination, or the one that the flags name.
func (s *Session) OpenStored(ctx context.Context, from *backupflags.Destination) (Stored, error) {
	b := Stored{machine: s.Machine}
	o, err := s.settings(ctx, from)
	if errors.Is(err, backups.ErrOff) {
		return b, errors.New("this cluster has no backup destination: add --from and --recovery-key-file")
	}
	if err != nil {
		return b, err
	}
	o.ReadOnly = true
	o.Patient = true   // the listings below fail quickly if the destination is down
	if from.To != "" { // root has named it, and the daemon's user may not be able to read it
		o.DataDir = ""
	}
	if b.Repository, err = restic.Open(ctx, o.Options); err != nil {
		return b, err
	}
	clusters, err := b.Clusters(ctx)
	var unread error // another cluster may have another key
	for _, id := range clusters {
		switch found, failed := backups.List(ctx, b.Of(id)); {
		case failed == nil:
			b.All = append(b.All, found...)
		case id == o.Cluster:
			err = failed
		default:
			unread = errors.Join(unread, fmt.Errorf("read the backups of cluster %s: %w", id, failed))
		}
	}
	if err != nil || (unread != nil && len(b.All) == 0) {
		return b, errors.Join(err, unread, b.Close())
	}
	if unread != nil {
		s.Warn(unread)
	}
	return b, nil
}

// Extractor returns what downloads these backups.
func (s Stored) Extractor() restore.Extractor {
	return restore.Extractor{Extract: s.extract, Incremental: s.Incremental(), Out: s.machine.Stdout,
		Kept: kept.In(s.machine.StateDir())}
}

func (s Stored) extract(ctx context.Context, b volumes.Backup, dir string) error {
	if s.Downloaded != nil {
		return s.Of(b.Cluster).Restore(ctx, b.ID, dir, s.Downloaded)
	}

	show := s.machine.NewProgress("downloading")
	defer show.Clear()
	return s.Of(b.Cluster).Restore(ctx, b.ID, dir, show.BytesSoFar)
}
