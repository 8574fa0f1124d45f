package backups

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/volumes"
)

// Measure returns the size of a live volume's files that have changed since a time.
func Measure(ctx context.Context, h volumes.Host, path string, since time.Time) (bytes int64, err error) {
	return measure(ctx, h, path, since, nil)
}

// measure is Measure without the paths that match a pattern.
func measure(ctx context.Context, h volumes.Host, path string, since time.Time,
	exclude []string) (bytes int64, err error) {
	dir, err := h.Open(path)
	if err != nil {
		return 0, err
	}
	defer dir.Close()
	err = walk(dir, ".", exclude, func(s *unix.Stat_t) error {
		if time.Unix(s.Ctim.Unix()).After(since) {
			bytes += s.Size
		}
		return ctx.Err()
	})
	return bytes, err
}

// walk visits the files below a subdirectory, on its file system. It skips what vanishes meanwhile.
// path is relative to the volume, and its last element is in parent.
func walk(parent *os.File, path string, exclude []string, visit func(*unix.Stat_t) error) error {
	dir, err := volumes.OpenIn(parent, filepath.Base(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	var self, s unix.Stat_t
	names, err := dir.Readdirnames(0)
	if err := errors.Join(err, unix.Fstat(int(dir.Fd()), &self)); err != nil {
		return err
	}
	for _, name := range names {
		child := filepath.Join(path, name)
		matches := func(pattern string) bool {
			matched, _ := filepath.Match(pattern, child) // a bad pattern matches nothing
			return matched
		}
		if slices.ContainsFunc(exclude, matches) {
			continue
		}

		err := unix.Fstatat(int(dir.Fd()), name, &s, unix.AT_SYMLINK_NOFOLLOW)
		switch {
		case err != nil:
			err = &fs.PathError{Op: "stat", Path: filepath.Join(dir.Name(), name), Err: err}
		case s.Mode&unix.S_IFMT != unix.S_IFDIR:
			err = visit(&s)
		case s.Dev == self.Dev:
			err = walk(dir, child, exclude, visit)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
			return err
		}
	}
	return nil
}
