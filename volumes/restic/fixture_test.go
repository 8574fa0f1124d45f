package restic

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/backup/destination"
	"kineshim/backup/envelope"
	"kineshim/backup/store"
	"kineshim/backup/store/dirstore"
	"kineshim/backup/store/storetest"
	"kineshim/testkit/testenv"
)

const cluster, nobody = "c1", 65534

var check = storetest.Check

func TestMain(m *testing.M) {
	dirstore.Isolate(os.Args[1:])
	os.Exit(m.Run())
}

// fixture is a destination that has been set up, and a volume.
type fixture struct {
	*Repository
	t           *testing.T
	recoveryKey string
	source      Source
}

func newFixture(t *testing.T, to destination.Options) *fixture {
	testenv.Slow(t, "runs restic")
	testenv.Program(t, "restic")
	recoveryKey, key, err := envelope.Generate()
	check(t, err)
	key, err = envelope.ParseKey(key.Encode()) // as a server has it
	check(t, err)
	f := &fixture{t: t, recoveryKey: recoveryKey}
	f.Repository = open(t, Options{Destination: to, Key: key, Cluster: cluster})
	storetest.Put(t, f.store, store.Marker, "{}")
	dir := filepath.Join(t.TempDir(), "-volume")
	f.source = Source{Dir: dir, Host: "node1", Tags: []string{"claim=a/b", `path=/x "ü" y`}}
	check(t, os.MkdirAll(dir+"/empty", 0o750))
	f.fill("file", 1<<20)
	check(t, os.Link(dir+"/file", dir+"/hard\n\xff"))
	check(t, os.Symlink("../outside", dir+"/link"))
	for _, path := range []string{dir, dir + "/file"} {
		if os.Geteuid() == 0 {
			check(t, os.Chown(path, 1000, 2000))
		}
		check(t, os.Chmod(path, 0o771|fs.ModeSetgid))
		if err := unix.Setxattr(path, "user.test", []byte("x"), 0); err != unix.ENOTSUP { // an older tmpfs
			check(t, err)
		}
	}
	return f
}

// longFixture is for tests that run restic many times, each of which takes a second.
func longFixture(t *testing.T, dir string) *fixture {
	testenv.Long(t, "backup-test")
	return newFixture(t, destination.Options{To: dir})
}

// open gives each caller its own cache, like another server.
func open(t *testing.T, o Options) *Repository {
	o.CacheDir = t.TempDir()
	r, err := Open(t.Context(), o)
	check(t, err)
	t.Cleanup(func() { check(t, r.Close()) })
	return r
}

func (f *fixture) fill(name string, size int) {
	content := make([]byte, size)
	rand.Read(content)
	check(f.t, os.WriteFile(filepath.Join(f.source.Dir, name), content, 0o600))
}

func (f *fixture) backup() Snapshot {
	f.t.Helper()
	s, err := f.Backup(f.t.Context(), f.source)
	check(f.t, err)
	return s
}

func (f *fixture) attempt() error {
	_, err := f.Backup(f.t.Context(), f.source)
	return err
}

func (f *fixture) wantFiles(kind string, want int) {
	f.t.Helper()
	if got, err := f.list(f.t.Context(), kind); err != nil || len(got) != want {
		f.t.Fatalf("%s has %v (%v), want %d files", kind, got, err, want)
	}
}

// wantRestored restores without the backup's cache, and compares the result with the volume.
func (f *fixture) wantRestored(s Snapshot) {
	f.t.Helper()
	dir := f.t.TempDir()
	check(f.t, os.MkdirAll(dir+".partial/interrupted", 0o700))
	var downloaded int64
	check(f.t, open(f.t, f.options).Restore(f.t.Context(), s.ID, dir, func(n int64) { downloaded = n }))
	wantTree(f.t, dir, describe(f.t, f.source.Dir))
	if downloaded < 1<<20 {
		f.t.Errorf("the progress ended at %d bytes", downloaded)
	}
}

func wantTree(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	if got := describe(t, dir); !maps.Equal(got, want) {
		t.Fatalf("%s has\n%q, want\n%q", dir, got, want)
	}
}

// describe returns the metadata and content of a directory, and of everything in it.
func describe(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	check(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		check(t, err)
		var content []byte
		if info.Mode().IsRegular() {
			content, err = os.ReadFile(path)
		}
		target, _ := os.Readlink(path)                         // empty for other files
		attribute, _ := unix.Lgetxattr(path, "user.test", nil) // negative if it is absent
		s := info.Sys().(*syscall.Stat_t)
		all[path[len(dir):]] = fmt.Sprintf("%v %d:%d %d %v %s %d %.4x",
			info.Mode(), s.Uid, s.Gid, s.Nlink, s.Mtim, target, attribute, sha256.Sum256(content))
		return err
	}))
	return all
}

func mountTmpfs(t *testing.T, size string) string {
	testenv.Long(t, "backup-test")
	testenv.RootWith(t, testenv.SysAdmin)
	dir := t.TempDir()
	check(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size))
	t.Cleanup(func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

func wantIs(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}
