package transfer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"kineshim/internal/fsutil"
)

// WriteWhole atomically replaces the file at path with what write has written and synced. write
// receives a new, locked file.
func WriteWhole(ctx context.Context, path string, write func(*os.File) error) error {
	part := path + ".part"
	f, err := openPart(part)
	if err != nil {
		return fmt.Errorf("nothing was saved: %w", err)
	}
	defer f.Close() // it is synced already; closing it releases the lock

	err = write(f)
	if err == nil {
		err = fsutil.Rename(part, filepath.Base(path))
	}
	if err == nil {
		if err := fsutil.SyncDir(filepath.Dir(path)); err != nil {
			return fmt.Errorf("%s is complete, but a power failure may still lose it: %w", path, err)
		}
		return nil
	}
	if gone := fsutil.Remove(part); gone != nil && !errors.Is(gone, os.ErrNotExist) {
		err = errors.Join(err, gone)
	}
	if ctx.Err() != nil {
		return errors.New("interrupted; nothing was saved")
	}
	return fmt.Errorf("nothing was saved: %w", err)
}

// openPart creates a new file for the snapshot, and locks it, so that a concurrent save can't
// replace it.
func openPart(part string) (*os.File, error) {
	create := func() (*os.File, error) { return fsutil.OpenFile(part, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600) }
	f, err := create()
	if errors.Is(err, fs.ErrExist) {
		if err := removeLeftover(part); err != nil {
			return nil, err
		}
		f, err = create()
	}
	if err != nil {
		return nil, err
	}
	if err := lockPart(f, part); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// removeLeftover removes the file of an interrupted save, or a symbolic link, which another user
// may have created.
func removeLeftover(part string) error {
	if fi, err := os.Lstat(part); err != nil || fi.Mode()&fs.ModeSymlink == 0 {
		old, err := fsutil.OpenFile(part, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		defer old.Close() // releases the lock
		if err := lockPart(old, part); err != nil {
			return err
		}
	}
	return fsutil.Remove(part)
}

// lockPart locks the file, and checks that it still has its name.
func lockPart(f *os.File, part string) error {
	err := fsutil.TryLock(f)
	if errors.Is(err, fsutil.ErrLocked) {
		return fmt.Errorf("%s: another snapshot save is writing it", part)
	}
	if err != nil {
		return err
	}
	opened, err := f.Stat()
	if err != nil {
		return err
	}
	if now, err := os.Lstat(part); err != nil || !os.SameFile(now, opened) {
		return fmt.Errorf("%s: another snapshot save has just finished: run this again", part)
	}
	return nil
}
