package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"kineshim/postgres"
	"kineshim/postgres/statedir"
)

// Adopt replaces the data directory with a database that postgres/pgupgrade has created beside it,
// possibly of another major version. PostgreSQL must be stopped. The old directory is kept until
// RemoveReplaced.
//
// Adopt may be repeated after any failure. Until it has returned nil, Inspect reports the data
// directory as incomplete, and a Clone would remove the new database with it.
func (b *Builder) Adopt(ctx context.Context, dir string, systemID uint64) error {
	release, err := b.dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("adopt %s: %w", dir, err)
	}
	defer release()
	if err := b.adopt(ctx, dir, systemID); err != nil {
		return fmt.Errorf("adopt %s: %w", dir, err)
	}
	return nil
}

func (b *Builder) adopt(ctx context.Context, dir string, systemID uint64) error {
	if b.process.Running() {
		return postgres.ErrRunning
	}
	if err := b.dir.Prepare(); err != nil {
		return err
	}
	if err := b.process.KillAll(ctx); err != nil {
		return err
	}
	there, err := statedir.Exists(dir)
	if err != nil {
		return err
	}
	from := dir
	if !there { // already in place, if it ever existed
		from = b.cfg.DataDir
	}
	d, err := b.inspector.ReadAdoptable(ctx, from)
	if err != nil {
		return err
	}
	if d.SystemID != systemID {
		return fmt.Errorf("the database in %s has system identifier %d, expected %d", from, d.SystemID, systemID)
	}
	if there {
		return b.exchangeDataDir(ctx, dir, postgres.Upgraded, false)
	}
	if err := b.dir.MarkData(true, postgres.Upgraded, systemID, false); err != nil {
		return err
	}
	return b.dir.ForgetIntegrity()
}

// goneSuffix is appended to a data directory while it is being removed.
const goneSuffix = ".gone"

// RemoveReplaced removes the data directory that Adopt has replaced. That may take long, so neither
// clients nor other calls wait for it.
func (b *Builder) RemoveReplaced(ctx context.Context) error {
	gone := b.cfg.DataDir + goneSuffix
	if err := os.RemoveAll(gone); err != nil { // an earlier call was interrupted
		return err
	}
	if there, err := statedir.Exists(b.cfg.DataDir + statedir.OldSuffix); err != nil || !there { // the usual case
		return err
	}
	if err := b.renameReplaced(ctx, gone); err != nil {
		return fmt.Errorf("remove the old data directory: %w", err)
	}
	return os.RemoveAll(gone)
}

// renameReplaced renames the replaced directory, unless the data directory is incomplete: then
// another call is still using it.
func (b *Builder) renameReplaced(ctx context.Context, to string) error {
	release, err := b.dir.Acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	d, err := b.inspector.Inspect(ctx)
	if err != nil || !d.Complete {
		return err
	}
	err = os.Rename(b.cfg.DataDir+statedir.OldSuffix, to)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
