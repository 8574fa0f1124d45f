package volumescmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"kineshim/backup/backupflags"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/volumes"
	"kineshim/volumes/backups"
	"kineshim/volumes/restic"
	"kineshim/volumes/restore"
)

// storedBackups are those of this cluster and its ancestors, opened read-only. Call Close.
type storedBackups struct {
	*restic.Repository
	app *command.App
	all []volumes.Backup
}

func (s *session) readBackups(ctx context.Context, from *backupflags.Destination) (storedBackups, error) {
	b := storedBackups{app: s.app}
	o, err := s.settings(ctx, from)
	if errors.Is(err, backups.ErrOff) {
		return b, errors.New("this cluster has no backup destination: add --from and --recovery-key-file")
	}
	if err != nil {
		return b, err
	}
	o.ReadOnly = true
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
			b.all = append(b.all, found...)
		case id == o.Cluster:
			err = failed
		default:
			unread = errors.Join(unread, fmt.Errorf("read the backups of cluster %s: %w", id, failed))
		}
	}
	if err != nil || unread != nil && len(b.all) == 0 {
		return b, errors.Join(err, unread, b.Close())
	}
	if unread != nil {
		s.warn(unread)
	}
	return b, nil
}

func (s storedBackups) extract(ctx context.Context, b volumes.Backup, dir string) error {
	fmt.Fprintf(s.app.Stdout, "Extracting %s.\n", b.Ref())
	show := s.app.NewProgress("downloading")
	defer show.Clear()
	return s.Of(b.Cluster).Restore(ctx, b.ID, dir, show.BytesSoFar)
}

// extractTo needs neither k3s nor the claim.
func (s storedBackups) extractTo(ctx context.Context, q restore.Request, dir string) error {
	b, err := restore.Choose(s.all, q.Claims[0], "", q.At)
	if err != nil {
		return err
	}
	if err := restore.Ambiguous(s.all, b); err != nil && q.At.IsZero() {
		return err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	switch entries, err := os.ReadDir(dir); {
	case len(entries) > 0:
		return fmt.Errorf("%s isn't empty: name a new directory", dir)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if _, err := os.Lstat(dir + ".partial"); err == nil { // it may be the operator's
		return fmt.Errorf("%s.partial is in the way: delete it, if an interrupted extraction has left it", dir)
	}
	if err := restore.CheckSpace(filepath.Dir(dir), b); err != nil {
		return err
	}
	if err := s.extract(ctx, b, dir); err != nil {
		return err
	}
	fmt.Fprintf(s.app.Stdout, "Extracted %s into %s\n", describeBackup(b), dir)
	return nil
}
