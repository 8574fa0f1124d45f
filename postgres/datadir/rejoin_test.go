package datadir_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/process/service"
	"kineshim/postgres"
	"kineshim/postgres/datadir"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/statedir"
	"kineshim/testkit/testenv"
)

func TestRewind_LetsDivergedPrimaryFollow(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	FailOverWithTail(t, ctx, a, b)

	Check(t, "start a", a.Start(ctx, nil))
	if err := a.CheckUpstream(ctx); !errors.Is(err, postgres.ErrDiverged) {
		t.Errorf("check upstream: %v", err)
	}
	Check(t, "follow", a.Follow(ctx))
	testenv.Until(t, "PostgreSQL's refusal", func() bool {
		return strings.Contains(ReadAll(t, a.Process.LogPath()),
			"new timeline 3 forked off current database system timeline 2 before current recovery point")
	})
	Check(t, "stop a", a.StopFast(ctx))

	// An ALTER SYSTEM on the source is the worst that a rewind can copy.
	b.SQL(ctx, fmt.Sprintf(`ALTER SYSTEM SET port = %d`, b.Config.Port))
	b.SQL(ctx, `ALTER SYSTEM SET synchronous_commit = off`)
	var steps []string
	Check(t, "rewind", a.Rewind(ctx, func(p postgres.Progress) { steps = append(steps, p.Step) }))
	if steps[len(steps)-1] != "rewinding" {
		t.Errorf("progress: %q", steps)
	}
	Check(t, "start a", a.Start(ctx, nil))
	if got, want := a.Value(ctx, `SHOW port`), fmt.Sprint(a.Config.Port); got != want {
		t.Errorf("port %s after the rewind, want %s", got, want)
	}
	if o := a.MustObserve(ctx); o.SynchronousCommit != "on" || o.SyncNames != postgres.SynchronousStandbyNames {
		t.Errorf("settings after the rewind: %q, %q", o.SynchronousCommit, o.SyncNames)
	}
	Check(t, "follow", a.Follow(ctx))
	Check(t, "check upstream", a.CheckUpstream(ctx))
	CheckRejoined(t, ctx, a, b)
	tailIsKept(t, a)

	d, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	if !d.Complete || d.What != "rewind" || d.Promotion.Epoch != 0 {
		t.Errorf("after the rewind: %+v", d)
	}
}

// tailIsKept checks that an operator can find and read the WAL that only the node had.
func tailIsKept(t *testing.T, n *Node) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(n.Root, "diverged", "*", "0000000200000000*"))
	Check(t, "diverged", err)
	abouts, err := filepath.Glob(filepath.Join(n.Root, "diverged", "*", "about.json"))
	Check(t, "diverged", err)
	if len(files) == 0 || len(abouts) != 1 {
		t.Fatalf("diverged WAL files %q, %q", files, abouts)
	}
	fi, err := os.Stat(files[0])
	Check(t, "diverged", err)
	if fi.Size() != datadir.WALSegmentMB<<20 {
		t.Errorf("%s has %d bytes", files[0], fi.Size())
	}
}

func TestRewind_KeepsDataIfPeerHasRemovedWAL(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, WithSettings(map[string]string{"wal_keep_size": "0"}))
	FailOverWithTail(t, ctx, a, b)
	b.SQL(ctx, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active`)
	for range 3 {
		b.SQL(ctx, `SELECT pg_switch_wal()`)
		b.SQL(ctx, `CHECKPOINT`)
	}

	if err := a.Rewind(ctx, nil); !errors.Is(err, postgres.ErrWALRemoved) {
		t.Fatalf("Rewind() = %v; want ErrWALRemoved", err)
	}
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "replay", a.AwaitReplay(ctx, nil))
	if got := a.Value(ctx, `SELECT max(n) FROM t`); got != "2" {
		t.Errorf("the newest row is %s, want the diverged 2", got)
	}
}

func TestRewind_AfterCrash(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	FailOverWithTail(t, ctx, a, b)
	found := false // as a leftover, before anything else writes there
	Check(t, "rewind", a.Rewind(ctx, func(p postgres.Progress) {
		if p.Step == "rewinding" && p.TotalBytes > 0 {
			found = found ||
				slices.ContainsFunc(a.MustProcesses(), func(p postmaster.Process) bool { return p.Program == "pg_rewind" })
		}
	}))
	if !found {
		t.Error("pg_rewind doesn't count among the processes that write into the data directory")
	}
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "follow", a.Follow(ctx))
	CheckRejoined(t, ctx, a, b)
	tailIsKept(t, a)
}

// The data is unusable after that, and the clone that repairs it removes it first.
func TestRewind_KeepsTailIfRecoveryFails(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	FailOverWithTail(t, ctx, a, b)
	programs := a.Runner.BinDir()
	fails := withProgram(t, programs, "postgres",
		`[ "$1" != --single ] || exit 1; exec `+filepath.Join(programs, "postgres")+` "$@"`)
	a.Runner.UseBinDir(fails)
	a.Runner.Pinned = true
	if err := a.Rewind(ctx, nil); err == nil {
		t.Fatal("the rewind has succeeded: test precondition not met")
	}
	if d, err := a.Inspect(ctx); err != nil || d.Complete {
		t.Fatalf("the data is complete: test precondition not met: %+v, %v", d, err)
	}
	tailIsKept(t, a)
}

func TestRewind_CanceledEarlyKeepsData(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	FailOverWithTail(t, ctx, a, b)
	for _, step := range []string{"recovery", "rewinding"} {
		canceled, cancel := context.WithCancel(ctx)
		err := a.Rewind(canceled, func(p postgres.Progress) {
			if p.Step == step {
				cancel()
			}
		})
		cancel()
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("%s: %v", step, err)
		}
		if d, err := a.Inspect(ctx); err != nil || !d.Complete {
			t.Fatalf("%s: %+v, %v", step, d, err)
		}
		if step == "recovery" { // so that the next one can be rewound as it is
			Check(t, "start", a.Start(ctx, nil))
			Check(t, "stop", a.StopFast(ctx))
		}
	}
}

func TestRejoin_WithoutTailNeedsNoRewind(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int); INSERT INTO t VALUES (1)`)
	// The server must have written nothing of its own in between when it stops.
	testenv.Until(t, "b has everything", func() bool {
		_, err := a.ProveSync(ctx)
		Check(t, "prove synchronous", err)
		o := a.MustObserve(ctx)
		return b.MustObserve(ctx).ReceiveLSN == o.InsertLSN
	})
	Check(t, "stop a", a.StopImmediate(ctx))
	b.MakePrimary(ctx, 2)
	b.SQL(ctx, `INSERT INTO t VALUES (3)`)
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "check upstream", a.CheckUpstream(ctx))
	Check(t, "follow", a.Follow(ctx))
	CheckRejoined(t, ctx, a, b)
	if o := a.MustObserve(ctx); o.Timeline != 3 {
		t.Errorf("timeline %d, want 3", o.Timeline)
	}
}

func TestRewind_InterruptedNeedsClone(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	FailOverWithTail(t, ctx, a, b)
	canceled, cancel := context.WithCancel(ctx)
	err := a.Rewind(canceled, func(p postgres.Progress) {
		if p.Step == "rewinding" && p.TotalBytes > 0 {
			cancel()
		}
	})
	cancel()
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("rewind: %v", err)
	}
	d, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	if !d.Exists || d.Complete || d.Why != "interrupted: rewind" {
		t.Errorf("after the interruption: %+v", d)
	}
	if err := a.Start(ctx, nil); !errors.Is(err, postgres.ErrDataIncomplete) {
		t.Errorf("start: %v", err)
	}
	if err := a.Rewind(ctx, nil); !errors.Is(err, postgres.ErrDataIncomplete) {
		t.Errorf("rewind again: %v", err)
	}
	if a.Running() {
		t.Error("a process is still running")
	}

	b.SQL(ctx, fmt.Sprintf(`ALTER SYSTEM SET port = %d`, b.Config.Port))
	var copied bool
	Check(t, "clone",
		a.Clone(ctx, "", func(p postgres.Progress) { copied = copied || p.DoneBytes > 0 && p.DoneBytes <= p.TotalBytes }))
	if !copied {
		t.Error("the clone showed no progress")
	}
	Check(t, "start a", a.Start(ctx, nil))
	if got, want := a.Value(ctx, `SHOW port`), fmt.Sprint(a.Config.Port); got != want {
		t.Errorf("port %s after the clone, want %s", got, want)
	}
	Check(t, "follow", a.Follow(ctx))
	CheckRejoined(t, ctx, a, b)
	for _, left := range []string{statedir.NewSuffix, statedir.OldSuffix} {
		if there, err := statedir.Exists(a.Config.DataDir + left); err != nil || there {
			t.Errorf("%s is still there (%v)", a.Config.DataDir+left, err)
		}
	}
}

func TestClone_FullDiskKeepsOldData(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `SET synchronous_commit = local; CREATE TABLE t AS SELECT generate_series(1, 1000000) AS n`)
	Check(t, "stop", b.StopFast(ctx))
	programs := b.Runner.BinDir()
	slow := slowBaseBackup(t, programs)
	b.Runner.UseBinDir(slow)
	b.Runner.Pinned = true // no others, if these don't answer at once
	for lacks, room := range map[string]fsutil.Usage{
		"and 65.0 MiB are free": {Free: 65 << 20, Total: 1 << 30},
		"and 500 are free":      {Free: 1 << 40, Total: 1 << 40, FreeInodes: 500, Inodes: 12_000},
	} {
		b.Dir.Space = func(string) (fsutil.Usage, error) { return room, nil }
		if err := b.Clone(ctx, "", nil); !errors.Is(err, postgres.ErrNoRoom) ||
			!strings.Contains(err.Error(), "rm -r "+service.ShellQuote(b.Config.DataDir)) ||
			!strings.Contains(err.Error(), lacks) {
			t.Errorf("on a full disk: %v; want %q", err, lacks)
		}
	}
	if d, err := b.Inspect(ctx); err != nil || !d.Complete {
		t.Errorf("the old data has changed: %+v, %v", d, err)
	}
	if _, err := os.Stat(b.Config.DataDir + statedir.NewSuffix); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("what was copied is still there: %v", err)
	}
	b.Runner.UseBinDir(programs)
	b.Dir.Space = fsutil.SpaceOf
	Check(t, "clone", b.Clone(ctx, "", nil))
}

// slowBaseBackup returns a directory of PostgreSQL's programs in which pg_basebackup takes a minute
// for these tests' data.
func slowBaseBackup(t *testing.T, programs string) string {
	t.Helper()
	return withProgram(t, programs, "pg_basebackup",
		"exec "+filepath.Join(programs, "pg_basebackup")+` --max-rate=1M "$@"`)
}

// withProgram returns a directory of PostgreSQL's programs in which one is a shell script.
func withProgram(t *testing.T, programs, name, script string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kineshim-programs-*") // PostgreSQL's user must be able to enter it
	Check(t, "mkdir", err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	Check(t, "open it", os.Chmod(dir, 0o755))
	all, err := os.ReadDir(programs)
	Check(t, "list the programs", err)
	for _, e := range all {
		if e.Name() != name {
			Check(t, "link", os.Symlink(filepath.Join(programs, e.Name()), filepath.Join(dir, e.Name())))
		}
	}
	Check(t, "write", os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	return dir
}

// Whatever can't work must fail before anything is damaged.
func TestRejoin_WithoutPeerChangesNothing(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(ctx)
	a.StartPrimary(ctx, 1)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	if err := a.Rewind(ctx, nil); !errors.Is(err, postgres.ErrRunning) {
		t.Errorf("rewind while running: %v", err)
	}
	if err := a.Clone(ctx, "", nil); !errors.Is(err, postgres.ErrRunning) {
		t.Errorf("clone while running: %v", err)
	}
	Check(t, "stop", a.StopImmediate(ctx))
	before, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	if err := a.Rewind(ctx, nil); !errors.Is(err, postgres.ErrNoPeer) {
		t.Errorf("rewind without a peer: %v", err)
	}
	if err := a.Clone(ctx, "", nil); err == nil {
		t.Error("clone without a peer succeeded")
	}
	d, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	if d.Checkpoint != before.Checkpoint || d.ControlState != before.ControlState {
		t.Errorf("it has recovered: %+v, before %+v", d, before)
	}
	if !d.Complete || d.What != "initdb" || d.Promotion.Epoch != 1 || d.Promotion.Timeline != 2 {
		t.Errorf("afterwards: %+v", d)
	}
	Check(t, "start", a.Start(ctx, nil))
	if got := a.Value(ctx, `SELECT count(*) FROM t`); got != "0" {
		t.Errorf("count: %s", got)
	}
}

// However it was stopped, a standby on its primary's timeline has only WAL from there. If it
// recovered alone, it would add WAL of its own.
func TestRewind_SkipsStandbyOnPeerTimeline(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (n int); INSERT INTO t VALUES (1), (3)`)
	Check(t, "stop", b.StopImmediate(ctx))
	before, err := b.Inspect(ctx)
	Check(t, "inspect", err)
	if before.Rewindable() {
		t.Fatalf("it was shut down cleanly: %+v", before)
	}
	Check(t, "rewind", b.Rewind(ctx, nil))
	d, err := b.Inspect(ctx)
	Check(t, "inspect", err)
	if !reflect.DeepEqual(d, before) {
		t.Errorf("%+v, before %+v", d, before)
	}
	if _, err := os.Stat(filepath.Join(b.Root, "diverged")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("diverged WAL is kept, and could evict an older tail: %v", err)
	}
	Check(t, "start", b.Start(ctx, nil))
	Check(t, "follow", b.Follow(ctx))
	CheckRejoined(t, ctx, b, a)
}

func TestStart_RefusesForeignDataDirectory(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	marker := a.Dir.DataMarkerPath()
	content := ReadAll(t, marker)
	Check(t, "remove the marker", os.Remove(marker))
	if err := a.Start(ctx, nil); !errors.Is(err, postgres.ErrDataIncomplete) {
		t.Errorf("start without a marker: %v", err)
	}
	d, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	other := strings.Replace(content, fmt.Sprint(d.SystemID), fmt.Sprint(d.SystemID+1), 1)
	Check(t, "marker", a.Dir.WriteDurably(marker, []byte(other)))
	if err := a.Start(ctx, nil); !errors.Is(err, postgres.ErrDataIncomplete) {
		t.Errorf("start of another database: %v", err)
	}
	Check(t, "marker", a.Dir.WriteDurably(marker, []byte(content+"\n")))
	Check(t, "start", a.Start(ctx, nil))
}

// After a forced promotion, the WAL that a clone replaces may have the only copy of confirmed
// writes.
func TestClone_KeepsAllWALIfForkIsUnknown(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	FailOverWithTail(t, ctx, a, b)
	Check(t, "damage the history",
		os.WriteFile(filepath.Join(a.Config.DataDir, "pg_wal", "00000002.history"), []byte("?"), 0o600))
	Check(t, "clone", a.Clone(ctx, "", nil))
	files, err := filepath.Glob(filepath.Join(a.Root, "diverged", "*", "0000000200000000*"))
	if err != nil || len(files) == 0 {
		t.Errorf("kept: %q, %v", files, err)
	}
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "follow", a.Follow(ctx))
	CheckRejoined(t, ctx, a, b)
}

// A clone may be killed when it has moved the old WAL aside, and hasn't put the copy in place yet.
func TestClone_RetriesAfterWALWasMoved(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	FailOverWithTail(t, ctx, a, b)
	kept := a.History.TailDir(time.Now())
	Check(t, "mkdir", os.MkdirAll(filepath.Dir(kept), 0o700))
	Check(t, "move the WAL", os.Rename(a.Dir.WALDir(), kept))
	if d, err := a.Inspect(ctx); err != nil || d.Complete {
		t.Errorf("data without WAL: %+v, %v", d, err)
	}
	Check(t, "clone", a.Clone(ctx, "", nil))
	if files, err := filepath.Glob(filepath.Join(kept, "0000000200000000*")); err != nil || len(files) == 0 {
		t.Errorf("kept: %q, %v", files, err)
	}
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "follow", a.Follow(ctx))
	CheckRejoined(t, ctx, a, b)
}

func TestRewindIfSmaller_ComparesWithAClone(t *testing.T) {
	for _, c := range []struct {
		name, prepare string
		want          error
	}{
		{"little WAL", `SELECT 1`, nil},
		{"more WAL than data", `DO $$ BEGIN FOR i IN 1..64 LOOP
			PERFORM pg_logical_emit_message(false, 'test', ''), pg_switch_wal(); END LOOP; END $$`, postgres.ErrCloneIsSmaller},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx := Context(t)
			a, b := Pair(t, ctx)
			FailOverWithTail(t, ctx, a, b)
			b.SQL(ctx, c.prepare)
			Check(t, "start a", a.Start(ctx, nil))
			Check(t, "replay", a.AwaitReplay(ctx, nil))
			Check(t, "stop a", a.StopFast(ctx))

			err := a.RewindIfSmaller(ctx, nil)
			if !errors.Is(err, c.want) {
				t.Fatalf("RewindIfSmaller() = %v; want %v", err, c.want)
			}
			if err != nil { // the data must be unchanged
				Check(t, "rewind", a.Rewind(ctx, nil))
			}

			Check(t, "start a", a.Start(ctx, nil))
			Check(t, "follow", a.Follow(ctx))
			CheckRejoined(t, ctx, a, b)
			tailIsKept(t, a)
		})
	}
}
