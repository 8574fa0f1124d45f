package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kineshim/internal/fsutil"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/volumes/kept"
	"kineshim/volumes/restic"
)

// Extractor downloads snapshots into work directories. Each holds one extraction, which is named
// after its snapshot, and stays after a failure so that the next attempt can resume.
type Extractor struct {
	// Extract behaves like restic.Repository.Restore, and Incremental is that repository's.
	Extract     func(ctx context.Context, b volumes.Backup, dir string) error
	Incremental bool
	// AllowDamaged accepts an extraction in which some files are damaged.
	AllowDamaged bool
	Out          io.Writer
	// Kept counts as free space, and is cleared when an extraction needs that.
	Kept kept.Store
}

// ExtractTo creates dir, an absolute path, with a backup's files. If some of them are damaged, it
// still does so, and returns an error that names them.
func (x Extractor) ExtractTo(ctx context.Context, b volumes.Backup, dir string) error {
	entries, err := os.ReadDir(dir)
	if len(entries) > 0 {
		return fmt.Errorf("%s isn't empty: name a new directory", dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	work := filepath.Join(filepath.Dir(dir), fmt.Sprintf("%s%.200s", guard.DownloadPrefix, filepath.Base(dir)))
	files, failure := x.fill(ctx, b, work)
	if damage, ok := errors.AsType[*restic.DamagedError](failure); ok {
		files = damage.Dir
		damage.Dir = dir
	} else if failure != nil {
		return fmt.Errorf("%w\nTo continue, run this again. Otherwise, delete %s", failure, work)
	}

	if err := unix.Rename(files, dir); err != nil { // unlike os.Rename, it replaces an empty directory
		return &os.LinkError{Op: "rename", Old: files, New: dir, Err: err}
	}
	return errors.Join(failure, os.RemoveAll(work), fsutil.SyncDir(filepath.Dir(dir)))
}

// fill returns a directory in work that has all files of a backup, or none if that has no ID.
func (x Extractor) fill(ctx context.Context, b volumes.Backup, work string) (dir string, _ error) {
	if err := createPrivate(work); err != nil {
		return "", err
	}

	dir = filepath.Join(work, "files-"+url.PathEscape(b.ID))
	if b.ID == "" {
		return dir, createEmpty(dir)
	}
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return dir, err
	}

	if err := x.ensureSpace(ctx, b, work); err != nil {
		return "", err
	}
	if err := reuseEarlier(work, dir); err != nil {
		return "", err
	}

	fmt.Fprintf(x.Out, "Extracting %s.\n", b.Ref())
	err := x.Extract(ctx, b, dir)
	if damage, ok := errors.AsType[*restic.DamagedError](err); ok && x.AllowDamaged {
		fmt.Fprintf(x.Out, "Warning: %s has these damaged files: %q\n", b.Ref(), damage.Files)
		return damage.Dir, nil // not as dir, which a later attempt would take for intact
	}
	return dir, err
}

// createPrivate creates a directory, or accepts an existing one that no other user can change.
func createPrivate(dir string) error {
	if err := os.Mkdir(dir, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}

	var s unix.Stat_t
	if err := unix.Lstat(dir, &s); err != nil {
		return &fs.PathError{Op: "stat", Path: dir, Err: err}
	}
	if s.Mode&(unix.S_IFMT|0o077) != unix.S_IFDIR || int(s.Uid) != os.Geteuid() {
		return fmt.Errorf("%s is in the way, and isn't from an earlier attempt", dir)
	}
	return nil
}

// createEmpty creates a directory with the mode that k3s's provisioner uses.
func createEmpty(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.Chmod(dir, 0o777)
}

// reuseEarlier makes the work directory's extraction the start of the one in dir, and deletes all else.
func reuseEarlier(work, dir string) error {
	entries, err := os.ReadDir(work)
	if err != nil || len(entries) == 0 {
		return err
	}

	for _, entry := range entries[1:] {
		if err := os.RemoveAll(filepath.Join(work, entry.Name())); err != nil {
			return err
		}
	}
	return restic.Reuse(filepath.Join(work, entries[0].Name()), dir)
}
