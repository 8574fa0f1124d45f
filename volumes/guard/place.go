package guard

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/volumes"
)

// Content is what is at a volume's path. The zero value stands for nothing.
type Content struct {
	// Source is zero unless it is a directory.
	volumes.Source
	// Blocked means that it is a file.
	Blocked, Empty bool
}

// Inspect returns what is at a volume's path.
func Inspect(h volumes.Host, path string) (Content, error) {
	dir, err := h.Open(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Content{}, nil
	case errors.Is(err, unix.ENOTDIR):
		if info, err := os.Lstat(path); errors.Is(err, unix.ENOTDIR) || err == nil && info.Mode().IsRegular() {
			return Content{Blocked: true}, nil
		}
		return Content{}, fmt.Errorf("%w. Delete it, and move the directory there", err)
	case err != nil:
		return Content{}, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(2)
	if err != nil && err != io.EOF {
		return Content{}, err
	}
	source, err := h.Identify(dir)
	return Content{Source: source, Empty: len(names) == 0 || slices.Equal(names, []string{"lost+found"})}, err
}

// CreateParent is Host.OpenParent, but creates missing directories.
func CreateParent(h volumes.Host, path string) (*os.File, error) {
	parent, err := h.OpenParent(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return parent, err
	}
	dir := filepath.Dir(path)
	if slices.Contains(h.Allowed, dir) { // it is private, as k3s's provisioner leaves it
		err = errors.Join(os.MkdirAll(filepath.Dir(dir), 0o755), os.Mkdir(dir, 0o700))
	} else {
		err = change(h, "create", dir, func(parent int, name string) error { return unix.Mkdirat(parent, name, 0o755) })
	}
	if err != nil {
		return nil, err
	}
	return h.OpenParent(path)
}

// change durably changes the directory entry at a volume's path.
func change(h volumes.Host, op, path string, do func(parent int, name string) error) error {
	parent, err := CreateParent(h, path)
	if err != nil {
		return err
	}
	defer parent.Close()
	if err := do(int(parent.Fd()), filepath.Base(path)); err != nil {
		return &fs.PathError{Op: op, Path: path, Err: err}
	}
	return parent.Sync()
}

const (
	// asidePrefix leaves space for a time, within the 255 bytes of a name.
	asidePrefix = "%.200s.replaced-"
	asideLayout = "20060102T150405.000000Z"
)

// LastAside returns the last directory with files that was set aside from a path; "" if none is readable.
func LastAside(h volumes.Host, path string) string { return AsideUsedAfter(h, path, time.Time{}) }

// AsideUsedAfter is LastAside for the directories to which pods may have written after a backup's time.
func AsideUsedAfter(h volumes.Host, path string, backupTime time.Time) string {
	dir, name := filepath.Split(path)
	entries, _ := os.ReadDir(dir)
	for _, e := range slices.Backward(entries) {
		suffix, isAside := strings.CutPrefix(e.Name(), fmt.Sprintf(asidePrefix, name))
		if !isAside {
			continue
		}

		renamed, _ := time.Parse(asideLayout, suffix) // zero if the operator has changed the name
		if until := cmp.Or(movedAt(h, dir+e.Name()), renamed); !until.IsZero() && !until.After(backupTime) {
			continue
		}
		if found, err := Inspect(h, dir+e.Name()); err == nil && !found.Empty {
			return found.Path
		}
	}
	return ""
}

// Overlap reports whether two volumes' paths are the same, or one is below the other.
func Overlap(a, b string) bool { return strings.HasPrefix(a+"/", b+"/") || strings.HasPrefix(b, a+"/") }

// SetAside frees a volume's path, and says where its files are now. No PV has that name, so the
// provisioner never deletes them.
func SetAside(h volumes.Host, path string, out io.Writer) error {
	return change(h, "set aside", path, func(parent int, name string) error {
		var s unix.Stat_t
		switch err := unix.Fstatat(parent, name, &s, unix.AT_SYMLINK_NOFOLLOW); {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case isBlocker(s):
			return unix.Unlinkat(parent, name, 0)
		}
		aside := fmt.Sprintf(asidePrefix, name) + time.Now().UTC().Format(asideLayout)
		if err := unix.Renameat(parent, name, parent, aside); err != nil {
			return err
		}
		fmt.Fprintf(out, "The replaced files are kept in %s\n", filepath.Join(filepath.Dir(path), aside))
		return nil
	})
}

// Install moves a directory to a volume's path, which must be free.
func Install(h volumes.Host, from, path string) error {
	return change(h, "install", path, func(parent int, name string) error {
		return unix.Renameat(unix.AT_FDCWD, from, parent, name)
	})
}

// block puts an empty file without permissions at a volume's path. The kubelet can neither mount that
// as a directory nor create one there.
func block(h volumes.Host, path string, out io.Writer) error {
	if err := SetAside(h, path, out); err != nil {
		return err
	}
	return change(h, "block", path, func(parent int, name string) error {
		return unix.Mknodat(parent, name, unix.S_IFREG, 0)
	})
}

// isBlocker reports whether block has created a file.
func isBlocker(s unix.Stat_t) bool { return s.Mode == unix.S_IFREG && s.Size == 0 }

// unblock removes the file that block has created, and no other.
func unblock(h volumes.Host, path string) error {
	err := change(h, "unblock", path, func(parent int, name string) error {
		var s unix.Stat_t
		if err := unix.Fstatat(parent, name, &s, unix.AT_SYMLINK_NOFOLLOW); err != nil || !isBlocker(s) {
			return err
		}
		return unix.Unlinkat(parent, name, 0)
	})
	if errors.Is(err, unix.ENOTDIR) { // the file is at a parent's path
		return nil
	}
	return err
}
