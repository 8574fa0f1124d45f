package statedir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"kineshim/internal/fsutil"
)

// WriteDurably replaces a file. After a power loss it has either the old or the new content. Only
// PostgreSQL's user can read it.
func (d *Dir) WriteDurably(path string, content []byte) error {
	return d.replaceFile(path, content, true)
}

// WriteFile is WriteDurably without the fsync, for files that every start writes again.
func (d *Dir) WriteFile(path string, content []byte) error {
	return d.replaceFile(path, content, false)
}

func (d *Dir) replaceFile(path string, content []byte, durable bool) error {
	return fsutil.Replace(path, content, 0o600, d.User.UID, d.User.GID, durable)
}

// RemoveDurably removes a file, if it exists, so that it can't come back after a power loss.
func RemoveDurably(path string) error {
	err := fsutil.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the directory's entries durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", dir, err)
	}
	return nil
}

// Exists reports whether there is something at path. An empty directory counts as nothing.
func Exists(path string) (bool, error) {
	fi, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if !fi.IsDir() {
		return true, nil
	}
	entries, err := os.ReadDir(path)
	return len(entries) > 0, err
}

// Under reports whether path is dir or inside it.
func Under(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, "../")
}

func CopyFile(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := fsutil.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	if _, err := io.Copy(out, in); err != nil {
		return err
	}
	return out.Sync()
}
