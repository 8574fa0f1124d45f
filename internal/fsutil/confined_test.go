package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"kineshim/testkit/testenv"
)

// nobody is a user that owns nothing.
const nobody = 65534

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// theirs is another user's directory, next to a root-owned file.
func theirs(t *testing.T) (dir, precious string) {
	t.Helper()
	testenv.Root(t)
	base := t.TempDir()
	dir, precious = filepath.Join(base, "theirs"), filepath.Join(base, "precious")
	must(t, os.MkdirAll(filepath.Join(dir, "sub"), 0o700))
	must(t, os.WriteFile(precious, []byte("precious"), 0o600))
	must(t, os.Chown(dir, nobody, nobody))
	must(t, os.Chown(filepath.Join(dir, "sub"), nobody, nobody))
	return dir, precious
}

// untouched checks that nothing has happened outside of their directory.
func untouched(t *testing.T, what, precious string) {
	t.Helper()
	b, err := os.ReadFile(precious)
	must(t, err)
	fi, err := os.Stat(precious)
	must(t, err)
	entries, err := os.ReadDir(filepath.Dir(precious))
	must(t, err)
	if string(b) != "precious" || owner(fi) != 0 || fi.Mode().Perm() != 0o600 || len(entries) != 2 {
		t.Errorf("%s: %q, owner %d, mode %v, beside %v", what, b, owner(fi), fi.Mode(), entries)
	}
}

func TestRootFollowsNoLinksOutOfOthersDirectories(t *testing.T) {
	dir, precious := theirs(t)
	for name, to := range map[string]string{
		"file": precious, "relative": "../precious", "dir": filepath.Dir(precious),
		"new": filepath.Join(filepath.Dir(precious), "new"),
	} {
		must(t, os.Symlink(to, filepath.Join(dir, name)))
	}
	file, below, fresh := filepath.Join(dir, "file"), filepath.Join(dir, "dir", "precious"), filepath.Join(dir, "new")
	for name, do := range map[string]func() error{
		"read":                func() error { _, err := ReadFile(file); return err },
		"read by another way": func() error { _, err := ReadFile(filepath.Join(dir, "relative")); return err },
		"read below":          func() error { _, err := ReadFile(below); return err },
		"open":                func() error { _, err := OpenFile(file, os.O_RDWR|os.O_TRUNC, 0); return err },
		"make":                func() error { _, err := OpenFile(fresh, os.O_CREATE|os.O_RDWR, 0o600); return err },
		"create exclusively": func() error {
			_, err := OpenFile(fresh, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
			return err
		},
		"lock":                   func() error { _, err := OpenLock(file); return err },
		"replace below":          func() error { return Replace(below, nil, 0o644, nobody, nobody, true) },
		"make directories":       func() error { return MkdirAll(filepath.Join(dir, "dir", "more"), 0o755) },
		"create a link's target": func() error { return MkdirAll(fresh, 0o755) },
		"remove below":           func() error { return Remove(below) },
		"rename below":           func() error { return Rename(below, "mine") },
		"read what is no file":   func() error { _, err := ReadFile(filepath.Join(dir, "sub")); return err },
		"read what isn't there":  func() error { _, err := ReadFile(filepath.Join(dir, "none")); return err },
	} {
		if err := do(); err == nil {
			t.Errorf("%s: done", name)
		}
		untouched(t, name, precious)
	}
	must(t, Replace(file, []byte("mine"), 0o640, nobody, nobody, true)) // in the link's place
	must(t, Remove(fresh))
	untouched(t, "replace and remove", precious)
	fi, err := os.Lstat(file)
	must(t, err)
	if !fi.Mode().IsRegular() || fi.Mode().Perm() != 0o640 || owner(fi) != nobody {
		t.Errorf("replaced by %v of %d", fi.Mode(), owner(fi))
	}
}

func TestRootDoesNotWaitForAPipe(t *testing.T) {
	dir, _ := theirs(t)
	pipe := filepath.Join(dir, "pipe")
	must(t, syscall.Mkfifo(pipe, 0o666))
	done := make(chan error, 1)
	go func() { _, err := ReadFile(pipe); done <- err }()
	select {
	case err := <-done:
		if err == nil {
			t.Error("a pipe was read")
		}
	case <-time.After(30 * time.Second):
		t.Fatal("it waits")
	}
}

// Links that root created are trusted, and so are links that stay within another user's directory.
func TestOtherLinksAreFollowed(t *testing.T) {
	dir, precious := theirs(t)
	base := filepath.Dir(precious)
	must(t, os.Symlink("theirs", filepath.Join(base, "link")))
	must(t, os.Symlink(precious, filepath.Join(base, "other")))
	must(t, os.Symlink("sub", filepath.Join(dir, "inner")))
	if b, err := ReadFile(filepath.Join(base, "other")); err != nil || string(b) != "precious" {
		t.Errorf("%q, %v", b, err)
	}
	path := filepath.Join(base, "link", "inner", "more", "file")
	must(t, MkdirAll(filepath.Dir(path), 0o700))
	must(t, MkdirAll(filepath.Dir(path), 0o700)) // it is there
	must(t, Replace(path, []byte("x"), 0o600, -1, -1, false))
	must(t, Replace(path, []byte("y"), 0o600, -1, -1, true))
	must(t, Rename(path, "renamed"))
	if b, err := os.ReadFile(filepath.Join(dir, "sub", "more", "renamed")); err != nil || string(b) != "y" {
		t.Errorf("%q, %v", b, err)
	}
	if _, err := ReadFile(path); !errors.Is(err, fs.ErrNotExist) ||
		err.Error() != "open "+path+": no such file or directory" {
		t.Errorf("%v", err)
	}
	if entries, err := os.ReadDir(filepath.Join(dir, "sub", "more")); err != nil || len(entries) != 1 {
		t.Errorf("left: %v, %v", entries, err)
	}
}

// A database often is on a separate disk, with a link to it in the data directory.
func TestLinksToDirectoriesOfTheSameUserAreFollowed(t *testing.T) {
	dir, precious := theirs(t)
	disk := t.TempDir()
	must(t, os.Chown(disk, nobody, nobody))
	must(t, os.WriteFile(filepath.Join(disk, "file"), []byte("x"), 0o600))
	must(t, os.Symlink(disk, filepath.Join(dir, "disk")))
	must(t, os.Symlink(filepath.Join(disk, "file"), filepath.Join(dir, "sub", "file")))
	link := filepath.Join(dir, "disk")
	for _, path := range []string{filepath.Join(link, "file"), filepath.Join(dir, "sub", "file")} {
		if b, err := ReadFile(path); err != nil || string(b) != "x" {
			t.Errorf("%s: %q, %v", path, b, err)
		}
	}
	must(t, MkdirAll(link, 0o700))
	must(t, MkdirAll(filepath.Join(link, "new", "newer"), 0o700))
	must(t, Replace(filepath.Join(link, "new", "newer", "file"), []byte("y"), 0o600, -1, -1, true))
	if b, err := os.ReadFile(filepath.Join(disk, "new", "newer", "file")); err != nil || string(b) != "y" {
		t.Errorf("%q, %v", b, err)
	}
	untouched(t, "links to their own", precious)

	for name, not := range map[string]func() error{
		"a directory of another user": func() error { return os.Chown(disk, 1, 1) },
		"a link that others can make": func() error {
			return errors.Join(os.Chown(disk, nobody, nobody), os.Chmod(dir, 0o770))
		},
	} {
		must(t, not())
		if _, err := ReadFile(filepath.Join(link, "file")); !errors.Is(err, errLinkLeadsOut) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLockBelongsToTheOwnerOfItsDirectory(t *testing.T) {
	dir, _ := theirs(t)
	for range 2 {
		f, err := OpenLock(filepath.Join(dir, "lock"))
		must(t, err)
		fi, err := f.Stat()
		must(t, errors.Join(err, f.Close()))
		if owner(fi) != nobody {
			t.Errorf("it belongs to %d", owner(fi))
		}
	}
}

func TestReplaceable(t *testing.T) {
	dir, precious := theirs(t)
	base := filepath.Dir(dir)
	for name, c := range map[string]struct {
		mode       fs.FileMode
		gid        int
		entry      string
		changeable bool
	}{
		"root alone":                     {0o755, 0, dir, false},
		"root's group":                   {0o775, 0, dir, false},
		"another group":                  {0o775, 5, dir, true},
		"everybody":                      {0o777, 0, precious, true},
		"everybody, their own in sticky": {0o777 | fs.ModeSticky, 0, dir, true},
		"everybody, root's in sticky":    {0o777 | fs.ModeSticky, 0, precious, false},
	} {
		must(t, os.Chown(base, 0, c.gid))
		must(t, os.Chmod(base, c.mode))
		in, err := os.Lstat(base)
		must(t, err)
		entry, err := os.Lstat(c.entry)
		must(t, err)
		if got := replaceable(in, entry); got != c.changeable {
			t.Errorf("%s: %v", name, got)
		}
	}
}
