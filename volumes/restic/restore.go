package restic

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kineshim/internal/fsutil"
)

// Restore extracts a snapshot as dir, which must be absent or empty. It appears complete and durable,
// or not at all. Until then the files are in dir.partial, which the next attempt removes. progress, if
// set, gets the bytes downloaded so far.
func (r *Repository) Restore(ctx context.Context, id, dir string, progress func(bytes int64)) (err error) {
	if err := checkIDs(id); err != nil {
		return err
	}
	dir = filepath.Clean(dir)
	partial := dir + ".partial"
	if err := os.RemoveAll(partial); err != nil {
		return err
	}
	// No other user may replace a directory with a link while restic writes.
	if err := os.Mkdir(partial, 0o700); err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, os.RemoveAll(partial)) }()
	opened, err := os.Open(partial)
	if err != nil {
		return err
	}
	defer opened.Close()
	j := job{args: []string{"restore", id, "--target=."}, dir: partial, progress: progress}
	if _, err := r.run(ctx, j); err != nil {
		return err
	}
	top, err := opened.ReadDir(0)
	if err != nil || len(top) != 1 || !top[0].IsDir() {
		return cmp.Or(err, fmt.Errorf("snapshot %.8s is not a backup of one directory", id))
	}
	if err := unix.Syncfs(int(opened.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", partial, err)
	}
	// Unlike os.Rename, this replaces an empty directory.
	if err := unix.Rename(filepath.Join(partial, top[0].Name()), dir); err != nil {
		return fmt.Errorf("move the extracted files to %s: %w", dir, err)
	}
	return fsutil.SyncDir(filepath.Dir(dir))
}

// checkIDs rejects what restic would take for a flag, or for "latest".
func checkIDs(ids ...string) error {
	for _, id := range ids {
		if !hexID.MatchString(id) {
			return fmt.Errorf("%q is not a snapshot ID", id)
		}
	}
	return nil
}
