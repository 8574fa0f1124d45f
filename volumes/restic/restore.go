package restic

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"kineshim/internal/fsutil"
)

// maxExtractions allows for one repeat after a prune, and one after directories were in the way.
const maxExtractions = 3

// Restore extracts a snapshot as dir, which must be absent or empty. It appears complete and durable,
// or not at all. Until then the files are in dir.partial, which stays after a failure. If the
// repository is Incremental, the next call updates what is there, whichever snapshot it came from.
// Otherwise it starts again. progress, if set, gets the bytes downloaded so far.
//
// The error is a *DamagedError if nothing is wrong but the stored data of some files.
func (r *Repository) Restore(ctx context.Context, id, dir string, progress func(bytes int64)) error {
	if err := checkIDs(id); err != nil {
		return err
	}

	dir = filepath.Clean(dir)
	partial := dir + partialSuffix
	if err := createPartial(partial); err != nil {
		return err
	}
	// Syncfs only reports the write errors that occur after this.
	opened, err := os.Open(partial)
	if err != nil {
		return err
	}
	defer opened.Close()

	damaged, err := r.extract(ctx, id, partial, progress)
	if err != nil {
		return err
	}

	top, err := os.ReadDir(partial)
	if err != nil {
		return err
	}
	if len(top) != 1 || !top[0].IsDir() {
		return fmt.Errorf("snapshot %.8s is not a backup of one directory", id)
	}
	if err := unix.Syncfs(int(opened.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", partial, err)
	}

	extracted := filepath.Join(partial, top[0].Name())
	if len(damaged) > 0 {
		return damagedError(extracted, damaged)
	}

	// Unlike os.Rename, this replaces an empty directory.
	if err := unix.Rename(extracted, dir); err != nil {
		return fmt.Errorf("move the extracted files to %s: %w", dir, err)
	}
	if err := os.Remove(partial); err != nil {
		return err
	}
	return fsutil.SyncDir(filepath.Dir(dir))
}

// extract runs restic until partial has all that the repository can provide. It returns the files
// whose data is damaged.
func (r *Repository) extract(ctx context.Context, id, partial string, progress func(int64)) ([]string, error) {
	var earlierBytes, totalBytes int64
	j := job{args: r.restoreArgs(id), dir: partial, salvages: true}
	if progress != nil {
		j.progress = func(bytes int64) {
			totalBytes = earlierBytes + bytes
			progress(totalBytes)
		}
	}

	var err error
	for range maxExtractions {
		if err := r.prepareUpdate(ctx, id, partial); err != nil {
			return nil, err
		}

		earlierBytes = totalBytes
		_, err = r.run(ctx, j)
		if errors.Is(err, errPruned) {
			continue
		}
		exit, ok := errors.AsType[*exitError](err)
		if !ok {
			return nil, err
		}

		failures := fileFailures(exit.stderr)
		if damaged := damagedFiles(failures); len(damaged) > 0 {
			return damaged, nil
		}
		if r.version.removesLabels() && strings.Contains(exit.stderr, selinuxLabel) {
			return nil, fmt.Errorf("%w (%w)", errSELinux, err)
		}
		if !removeObstacles(partial, failures) {
			break
		}
	}
	return nil, err
}

func (r *Repository) restoreArgs(id string) []string {
	args := []string{"restore", id, "--target=."}
	if r.version.atLeast(withSparse) {
		args = append(args, "--sparse")
	}
	if r.Incremental() {
		args = append(args, "--overwrite=always", "--delete")
	}
	if r.version.atLeast(withXattrFilter) {
		args = append(args, "--exclude-xattr="+selinuxLabel)
	}
	return args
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
