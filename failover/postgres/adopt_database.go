package postgres

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// Upgraded is DataState.What for a data directory that Adopt has moved into place.
const Upgraded = "upgrade"

// Adopt replaces the data directory by a database that failover/pgupgrade has made beside it,
// possibly of another major version. PostgreSQL must be stopped. The old directory is kept until
// RemoveReplaced.
//
// Adopt may be repeated after any failure. Until it has returned nil, Inspect reports the data
// directory as incomplete, and a Clone would remove the new database with it.
func (s *Server) Adopt(ctx context.Context, dir string, systemID uint64) error {
	release, err := s.acquire(ctx)
	if err != nil {
		return fmt.Errorf("adopt %s: %w", dir, err)
	}
	defer release()
	if err := s.adopt(ctx, dir, systemID); err != nil {
		return fmt.Errorf("adopt %s: %w", dir, err)
	}
	return nil
}

func (s *Server) adopt(ctx context.Context, dir string, systemID uint64) error {
	if s.Running() {
		return ErrRunning
	}
	if err := s.prepareDirs(); err != nil {
		return err
	}
	if err := s.killAll(ctx); err != nil {
		return err
	}
	there, err := exists(dir)
	if err != nil {
		return err
	}
	from := dir
	if !there { // already in place, if it ever existed
		from = s.cfg.DataDir
	}
	d, err := s.readAdoptable(ctx, from)
	if err != nil {
		return err
	}
	if d.SystemID != systemID {
		return fmt.Errorf("the database in %s has the system identifier %d, and not %d", from, d.SystemID, systemID)
	}
	if there {
		return s.exchangeDataDir(ctx, dir, Upgraded)
	}
	if err := s.markData(true, Upgraded, systemID, false); err != nil {
		return err
	}
	return removeDurably(s.damagePath())
}

// readAdoptable selects the programs for the database in dir, and reads its control file.
func (s *Server) readAdoptable(ctx context.Context, dir string) (DataState, error) {
	var d DataState
	if err := s.fitDataIn(ctx, dir); err != nil {
		return d, err
	}
	err := s.readControlOf(ctx, dir, &d)
	return d, err
}

// goneSuffix is appended to a data directory while it is being removed.
const goneSuffix = ".gone"

// RemoveReplaced removes the data directory that Adopt has replaced. That may take long, so neither
// clients nor other calls wait for it.
func (s *Server) RemoveReplaced(ctx context.Context) error {
	gone := s.cfg.DataDir + goneSuffix
	if err := os.RemoveAll(gone); err != nil { // an earlier call was interrupted
		return err
	}
	if there, err := exists(s.cfg.DataDir + oldSuffix); err != nil || !there { // the usual case
		return err
	}
	if err := s.putAside(ctx, gone); err != nil {
		return fmt.Errorf("remove the old data directory: %w", err)
	}
	return os.RemoveAll(gone)
}

// putAside renames the replaced directory, unless the data directory is incomplete: then another
// call is still using it.
func (s *Server) putAside(ctx context.Context, to string) error {
	release, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	d, err := s.Inspect(ctx)
	if err != nil || !d.Complete {
		return err
	}
	err = os.Rename(s.cfg.DataDir+oldSuffix, to)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
