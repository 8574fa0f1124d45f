package datadir_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/postgres/datadir"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/statedir"
	"kineshim/testkit/testenv"
)

// A clone can't replace a mount point. That must be detected before the old data is marked
// incomplete, or the next attempt would remove it.
func TestClone_RefusesMountPoint(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	for _, at := range []string{a.Config.DataDir, filepath.Join(a.Config.DataDir, "pg_wal")} {
		file := filepath.Join(at, "precious")
		withDisk(t, at, func() error {
			if err := os.WriteFile(file, nil, 0o600); err != nil {
				return err
			}
			if _, err := a.FreshDataDir(ctx); err == nil ||
				!strings.Contains(err.Error(), at+" must not be a mount point: mount the disk at "+a.Root+" instead") {
				return errors.Join(errors.New("a copy would begin"), err)
			}
			_, err := os.Stat(file)
			return err
		})
	}
	Check(t, "a directory", datadir.CheckReplaceable(a.Config.DataDir))
}

// The clone is complete and in place by then. If it counted as failed, it would be repeated.
func TestClone_SucceedsIfOldDataCannotBeRemoved(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	fresh := a.Config.DataDir + statedir.NewSuffix
	Check(t, "copy", exec.Command("cp", "-a", a.Config.DataDir, fresh).Run())
	busy := filepath.Join(a.Config.DataDir, "base", "disk")
	Check(t, "directory", os.Mkdir(busy, 0o700))
	withDisk(t, busy, func() error { return a.ReplaceDataDir(ctx, fresh, "clone") })
	if d, err := a.Inspect(ctx); err != nil || !d.Complete {
		t.Errorf("the data is %+v, %v", d, err)
	}
	Check(t, "remove the old data later", a.RemoveReplaced(ctx))
	if left, err := filepath.Glob(a.Config.DataDir + ".*"); err != nil || len(left) > 0 {
		t.Errorf("left: %q, %v", left, err)
	}
}

// withDisk calls f in a thread that sees an empty file system mounted at the directory.
func withDisk(t *testing.T, dir string, f func() error) {
	t.Helper()
	testenv.Root(t)
	unmounted := errors.New("can't mount a file system here")
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the mount ends with this goroutine
		err := errors.Join(unix.Unshare(unix.CLONE_FS|unix.CLONE_NEWNS),
			unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""), unix.Mount("disk", dir, "tmpfs", 0, ""))
		if err != nil {
			done <- errors.Join(unmounted, err)
			return
		}
		done <- f()
	}()
	if err := <-done; errors.Is(err, unmounted) {
		testenv.Lacks(t, "root, for a mount namespace: %v", err)
	} else if err != nil {
		t.Error(err)
	}
}

func TestClone_ReleasesLeftoverSharedMemory(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", n.Start(ctx, nil))
	// The line has the key and the ID.
	lines := strings.Split(ReadAll(t, filepath.Join(n.Config.DataDir, "postmaster.pid")), "\n")
	id := strings.Fields(lines[6])[1]
	segment := func() bool {
		all, err := os.ReadFile("/proc/sysvipc/shm")
		Check(t, "segments", err)
		return slices.ContainsFunc(strings.Split(string(all), "\n"), func(line string) bool {
			fields := strings.Fields(line)
			return len(fields) > 1 && fields[1] == id
		})
	}
	Check(t, "kill", n.Process.KillAll(ctx))
	<-n.Exited()
	if !segment() {
		t.Fatal("nothing is left: test precondition not met")
	}
	_, err := n.FreshDataDir(ctx)
	Check(t, "prepare a copy", err)
	if segment() {
		t.Errorf("segment %s is left", id)
	}
	Check(t, "start", n.Start(ctx, nil))
}

// One damaged page on a solo primary must not prevent replicating the rest. But the data that a
// clone would replace may have an intact copy of the page.
func TestClone_FromDamagedPrimary(t *testing.T) {
	ctx := Context(t)
	portA, portB := testenv.Port(t), testenv.Port(t)
	a, b := NewNode(t, portA, portB).WithData(ctx), NewNode(t, portB, portA)
	a.StartPrimary(ctx, 1)
	// Autovacuum would dirty the cached page, and the next checkpoint would overwrite the damage.
	a.SQL(ctx, `CREATE TABLE t (i int) WITH (autovacuum_enabled = off); INSERT INTO t SELECT generate_series(1, 1000)`)
	path := filepath.Join(a.Config.DataDir, a.Value(ctx, `SELECT pg_relation_filepath('t')`))
	a.SQL(ctx, `CHECKPOINT`)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	Check(t, "open the table", err)
	defer f.Close()
	_, err = f.WriteAt([]byte("damage"), 8<<10+4000)
	Check(t, "damage a page", err)
	Check(t, "clone", b.Clone(ctx, "", nil))
	if err := b.Clone(ctx, "", nil); err == nil || !strings.Contains(err.Error(), "checksum error") {
		t.Errorf("intact data was replaced: %v", err)
	}
	Check(t, "start", b.Start(ctx, nil))
	if got := b.Value(ctx, `SELECT count(*) > 0 FROM pg_class`); got != "t" {
		t.Errorf("the copy has no catalog: %s", got)
	}
}
