package backups

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/volumes"
)

// Measure returns the size of a live volume's files that have changed since a time.
func Measure(ctx context.Context, h volumes.Host, path string, since time.Time) (bytes int64, err error) {
	dir, err := h.Open(path)
	if err != nil {
		return 0, err
	}
	defer dir.Close()
	err = walk(dir, ".", func(s *unix.Stat_t) error {
		if time.Unix(s.Ctim.Unix()).After(since) {
			bytes += s.Size
		}
		return ctx.Err()
	})
	return bytes, err
}

// walk visits the files below a subdirectory, on its file system. It skips what vanishes meanwhile.
func walk(parent *os.File, name string, visit func(*unix.Stat_t) error) error {
	dir, err := volumes.OpenIn(parent, name)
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
		err := unix.Fstatat(int(dir.Fd()), name, &s, unix.AT_SYMLINK_NOFOLLOW)
		switch {
		case err != nil:
			err = &fs.PathError{Op: "stat", Path: filepath.Join(dir.Name(), name), Err: err}
		case s.Mode&unix.S_IFMT != unix.S_IFDIR:
			err = visit(&s)
		case s.Dev == self.Dev:
			err = walk(dir, name, visit)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
			return err
		}
	}
	return nil
}
