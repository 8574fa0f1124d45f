package restic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"kineshim/backup/destination"
	"kineshim/backup/store"
	"kineshim/backup/store/storetest"
	"kineshim/testkit/testenv"
)

// hooked calls a function before each write, whose error is then the write's.
type hooked struct {
	store.Tree
	before func(name string) error
}

func (h hooked) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := h.before(name); err != nil {
		return err
	}
	return h.Tree.Put(ctx, name, content, size)
}

func (h hooked) Delete(ctx context.Context, name string) error {
	if err := h.before(name); err != nil {
		return err
	}
	return h.Tree.Delete(ctx, name)
}

// lockReads calls a function before a lock is read.
type lockReads struct {
	store.Tree
	before func()
}

func (l lockReads) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.Contains(name, locks) {
		l.before()
	}
	return l.Tree.Get(ctx, name)
}

// attemptWith causes a fault after restic has exited, and before its snapshot is stored.
func (f *fixture) attemptWith(fault func() error) error {
	r := open(f.t, f.options)
	r.store = lockReads{r.store, func() { check(f.t, fault()) }}
	_, err := r.Backup(f.t.Context(), f.source)
	return err
}

// wrapRestic runs a line of shell before each restic, in the same process.
func wrapRestic(t *testing.T, line string) {
	testenv.Slow(t, "runs restic")
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\n%s\nexec %s \"$@\"\n", line, testenv.Program(t, "restic"))
	check(t, os.WriteFile(dir+"/restic", []byte(script), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestBackup_TwoServersStartAtOnce(t *testing.T) {
	f := longFixture(t, t.TempDir())
	other := *f
	other.Repository = open(t, f.options)
	var group errgroup.Group
	group.Go(func() error { return other.attempt() })
	check(t, errors.Join(f.attempt(), group.Wait()))
	f.wantFiles(keys, 1)
	f.wantFiles(snapshots, 2)
	check(t, f.Check(t.Context(), 1, 1))
}

func TestBackup_KilledRestic(t *testing.T) {
	f := longFixture(t, t.TempDir())
	pidFile := t.TempDir() + "/pid"
	wrapRestic(t, "echo $$ >"+pidFile)
	check(t, f.create(t.Context()))
	plain := f.store
	for _, kind := range []string{locks, data, "index"} {
		kill := sync.OnceValue(exec.Command("sh", "-c", "kill -KILL $(cat "+pidFile+")").Run)
		f.store = hooked{plain, func(name string) error {
			if strings.Contains(name, kind) {
				return kill()
			}
			return nil
		}}
		storetest.WantError(t, f.attempt(), "killed")
		f.wantFiles(snapshots, 0)
		f.wantFiles(locks, 0)
	}
	f.wantRestored(f.backup())
}

// failOnUnreadableFile makes one backup fail, after it has read the other files.
func (f *fixture) failOnUnreadableFile() {
	t := f.t
	defer t.Setenv("PATH", os.Getenv("PATH"))
	if os.Geteuid() == 0 {
		wrapRestic(t, fmt.Sprintf(`exec %s --bounding-set=-all --inh-caps=-all %s "$@"`,
			testenv.Program(t, "setpriv"), testenv.Program(t, "restic")))
	}
	check(t, os.Chmod(f.source.Dir, 0o755))
	check(t, os.Chmod(f.source.Dir+"/file", 0))
	wantIs(t, f.attempt(), ErrIncomplete)
	f.wantFiles(snapshots, 0)
	check(t, os.Chmod(f.source.Dir+"/file", 0o600))
}

func TestBackup_IncompleteSnapshotOnlySpeedsUpTheRetry(t *testing.T) {
	testenv.Slow(t, "runs restic")
	f := newFixture(t, destination.Options{To: t.TempDir()})
	f.fill("unchanged", 1000)
	f.failOnUnreadableFile()
	reads, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	check(t, err)
	defer unix.Close(reads)
	_, err = unix.InotifyAddWatch(reads, f.source.Dir+"/unchanged", unix.IN_ACCESS)
	check(t, err)
	s := f.backup()
	_, err = unix.Read(reads, make([]byte, 1000))
	wantIs(t, err, unix.EAGAIN)
	f.wantRestored(s)
}

func TestBackup_RetryAfterItsDataWasPruned(t *testing.T) {
	f := longFixture(t, t.TempDir())
	f.fill("unchanged", 1000)
	f.failOnUnreadableFile()
	check(t, open(t, f.options).Prune(t.Context()))
	s, err := f.Backup(t.Context(), f.source)
	if errors.Is(err, ErrIncomplete) { // restic may report that the parent's data is gone
		s, err = f.Backup(t.Context(), f.source)
	}
	check(t, err)
	f.wantRestored(s)
}

func TestPrune_WithoutSpaceToRepack(t *testing.T) {
	f := longFixture(t, mountTmpfs(t, "7680k"))
	var old []string
	for range 2 {
		f.fill("large", 3<<20)
		old = append(old, f.backup().ID)
	}
	f.fill("large", 1)
	s := f.backup()
	check(t, f.Forget(t.Context(), old))
	check(t, f.Prune(t.Context()))
	f.wantRestored(s)
}

func TestBackup_PruneCannotTakeItsData(t *testing.T) {
	f := longFixture(t, t.TempDir())
	other := open(t, f.options)
	prune := func() error { return other.Prune(t.Context()) }
	// On the same machine, the lock counts as stale once restic has exited.
	wantIs(t, f.attemptWith(prune), errLockLost)
	f.wantFiles(snapshots, 0)

	during := sync.OnceValue(prune)
	f.store = hooked{f.store, func(name string) error {
		if strings.Contains(name, "index") && !errors.Is(during(), ErrLocked) {
			t.Errorf("a prune during the backup returned %v", during())
		}
		return nil
	}}
	f.wantRestored(f.backup())
}

func TestBackup_RemovesADeadPrunesLock(t *testing.T) {
	f := longFixture(t, t.TempDir())
	s := f.backup()
	dying := open(t, f.options)
	ctx, die := context.WithCancel(t.Context())
	defer die()
	dying.store = hooked{dying.store, func(name string) error {
		if strings.Contains(name, snapshots) {
			die()
		}
		return ctx.Err()
	}}
	wantIs(t, dying.Forget(ctx, []string{s.ID}), context.Canceled)
	f.wantFiles(locks, 1)
	f.wantRestored(s)
	f.backup()
	f.wantFiles(locks, 0)
}

func TestBackup_FullDestination(t *testing.T) {
	f := longFixture(t, mountTmpfs(t, "24m"))
	s := f.backup()
	f.fill("large", 40<<20)
	storetest.WantError(t, f.attempt(), "free some space")
	f.wantFiles(snapshots, 1)
	check(t, f.Restore(t.Context(), s.ID, t.TempDir(), nil))
	check(t, f.Prune(t.Context()))
	f.fill("large", 15<<20)
	f.wantRestored(f.backup())
}

func TestBackup_UnmountedDestination(t *testing.T) {
	share := mountTmpfs(t, "24m")
	dir := t.TempDir()
	empty := describe(t, dir)
	check(t, unix.Mount(share, dir, "", unix.MS_BIND, ""))
	unmount := sync.OnceValue(func() error { return unix.Unmount(dir, unix.MNT_DETACH) })
	t.Cleanup(func() { check(t, unmount()) })
	f := longFixture(t, dir)
	wantIs(t, f.attemptWith(unmount), store.ErrNoMarker)
	wantIs(t, f.attempt(), store.ErrNoMarker)
	_, err := f.Snapshots(t.Context())
	wantIs(t, err, store.ErrNoMarker)
	_, err = f.Clusters(t.Context())
	wantIs(t, err, store.ErrNoMarker)
	wantIs(t, f.Check(t.Context(), 1, 1), store.ErrNoMarker)
	wantTree(t, dir, empty)
}

func TestRepository_DamageIsFoundAndTheRemedyWorks(t *testing.T) {
	dir := t.TempDir()
	f := longFixture(t, dir)
	s := f.backup()
	wantIs(t, f.Restore(t.Context(), s.ID, f.source.Dir, nil), fs.ErrExist)
	packs, err := f.list(t.Context(), data)
	check(t, err)
	largest := slices.MaxFunc(packs, func(a, b entry) int { return cmp.Compare(a.Size, b.Size) })
	content, err := f.get(t.Context(), data, largest.ID)
	check(t, err)
	content[1000] ^= 1
	check(t, os.WriteFile(filepath.Join(dir, f.name(data, largest.ID)), content, 0o644))
	storetest.WantError(t, f.Check(t.Context(), 1, 1), "repository contains errors")
	storetest.WantError(t, f.Restore(t.Context(), s.ID, t.TempDir(), nil), "is damaged")

	check(t, f.remove(t.Context(), config, ""))
	storetest.WantError(t, f.attempt(), "move its folder away")
	f.wantFiles(keys, 1)
	check(t, os.Rename(dir+"/volumes/c1", dir+"/volumes/c1.damaged"))
	f.wantRestored(f.backup())
}

type appendOnly struct{ store.Tree }

func (appendOnly) Delete(context.Context, string) error { return fs.ErrPermission }

func TestBackup_AppendOnlyDestinationIsReported(t *testing.T) {
	f := longFixture(t, t.TempDir())
	check(t, f.create(t.Context()))
	f.store = appendOnly{f.store}
	storetest.WantError(t, f.attempt(), "needs the right to delete")
}

func TestBackup_ReportsItsWaitForALiveLock(t *testing.T) {
	f := longFixture(t, t.TempDir())
	old := f.backup()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	// The other process holds its lock until the backup waits.
	locked := make(chan struct{})
	other := open(t, f.options)
	other.store = hooked{other.store, func(name string) error {
		if strings.Contains(name, snapshots) {
			close(locked)
			<-ctx.Done()
		}
		return nil
	}}
	var group errgroup.Group
	group.Go(func() error { return other.Forget(t.Context(), []string{old.ID}) })
	<-locked

	waits := 0
	f.source.Waiting = func() {
		waits++
		f.wantFiles(locks, 1)
		cancel()
	}
	f.backup()
	if waits != 1 {
		t.Fatalf("Waiting was called %d times, want once", waits)
	}
	check(t, group.Wait())
}
