package dirstore

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/backup/store"
	"kineshim/backup/store/storetest"
	"kineshim/testkit/testenv"
)

var check = storetest.Check

func setUp(t *testing.T, dir string) store.Store {
	s := New(dir)
	storetest.Put(t, s, store.Marker, "{}")
	return s
}

func wantEntries(t *testing.T, dir string, want int) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != want {
		t.Fatalf("%s has %v (%v), want %d entries", dir, entries, err, want)
	}
}

func TestStore_Contract(t *testing.T) {
	dir := t.TempDir()
	storetest.Run(t, func(_ *testing.T, name string) store.Store { return New(filepath.Join(dir, name)) })
}

// All tests go through the helper process, as the daemon does.
func TestMain(m *testing.M) {
	Isolate(os.Args[1:])
	os.Exit(m.Run())
}

func TestStore_NeverOverwrites(t *testing.T) {
	dir := t.TempDir()
	s := setUp(t, dir)
	storetest.Put(t, s, "b", "old")
	if err := s.Put(t.Context(), "b", strings.NewReader("new"), 3); !errors.Is(err, fs.ErrExist) {
		t.Fatalf("got %v", err)
	}
	storetest.WantContent(t, s, "b", "old")
	wantEntries(t, dir, 2)
}

func TestStore_ModesIgnoreUmask(t *testing.T) {
	dir := t.TempDir()
	defer unix.Umask(unix.Umask(0o077))
	storetest.Put(t, setUp(t, dir+"/x/y"), "a/b", "1")
	for name, want := range map[string]fs.FileMode{"x": 0o755, "x/y": 0o755, "x/y/a": 0o755, "x/y/a/b": 0o644} {
		info, err := os.Stat(filepath.Join(dir, name))
		check(t, err)
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has mode %o, want %o", name, got, want)
		}
	}
}

func TestStore_RemovesEmptyFoldersAndOldTemporaryFiles(t *testing.T) {
	dir := t.TempDir()
	s := setUp(t, dir)
	storetest.Put(t, s, "a/b", "1")
	check(t, s.Delete(t.Context(), "a/b"))
	for name, hours := range map[string]time.Duration{".kineshim-tmp-old": 25, ".kineshim-tmp-new": 23, "x.tmp": 25} {
		check(t, os.WriteFile(filepath.Join(dir, name), nil, 0o644))
		check(t, os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Now().Add(-hours*time.Hour)))
	}
	storetest.WantList(t, s, map[string]int64{"x.tmp": 0})
	wantEntries(t, dir, 3)
	_, err := os.Stat(dir + "/.kineshim-tmp-new")
	check(t, err)
}

type readerAtFunc func([]byte, int64) (int, error)

func (f readerAtFunc) ReadAt(p []byte, offset int64) (int, error) { return f(p, offset) }

func TestStore_VanishingDirectory(t *testing.T) {
	dir := t.TempDir() + "/nas"
	s := setUp(t, dir)
	unmount := readerAtFunc(func(p []byte, _ int64) (int, error) {
		return len(p), errors.Join(os.Rename(dir, dir+".mounted"), os.Mkdir(dir, 0o755))
	})
	during := s.Put(t.Context(), "a/b", unmount, 1)
	after := s.Put(t.Context(), "a/b", strings.NewReader("1"), 1)
	_, get := s.Get(t.Context(), "a/b")
	_, list := s.List(t.Context())
	for i, err := range []error{during, after, get, list, s.Delete(t.Context(), "a/b")} {
		if !errors.Is(err, store.ErrNoMarker) {
			t.Errorf("call %d returned %v", i, err)
		}
	}
	wantEntries(t, dir, 0)

	check(t, os.Remove(dir))
	if err := s.Put(t.Context(), "a/b", strings.NewReader("1"), 1); !errors.Is(err, store.ErrNoMarker) {
		t.Errorf("without the directory: %v", err)
	}
	check(t, os.Rename(dir+".mounted", dir))
	storetest.Put(t, s, "a/b", "1")
	storetest.WantList(t, s, map[string]int64{"a/b": 1})
}

func TestStore_FullOrReadOnly(t *testing.T) {
	testenv.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64k"); err != nil {
		testenv.Lacks(t, "root, to mount a small tmpfs: %v", err)
	}
	t.Cleanup(func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	s := setUp(t, dir)
	storetest.WantError(t, s.Put(t.Context(), "a/b", bytes.NewReader(make([]byte, 1<<20)), 1<<20), "free some space")
	wantEntries(t, dir, 1)
	storetest.Put(t, s, "a/b", "1")

	check(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	storetest.WantError(t, s.Put(t.Context(), "a/c", strings.NewReader("1"), 1), "ReadWritePaths=-"+dir)
	storetest.WantList(t, s, map[string]int64{"a/b": 1})
}

// The two servers' users may have different IDs.
func TestStore_FolderIsAsWritableAsTheDestination(t *testing.T) {
	dir := t.TempDir()
	s := setUp(t, dir)
	storetest.Put(t, s, "history/first", "")
	check(t, os.Chmod(dir, 0o777))
	storetest.Put(t, s, "history/second", "")
	if info, err := os.Stat(filepath.Join(dir, "history")); err != nil || info.Mode().Perm() != 0o777 {
		t.Errorf("%v, %v", info, err)
	}
}
