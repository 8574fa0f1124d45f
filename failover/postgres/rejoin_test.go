package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/record"
	"kineshim/internal/service"
)

// failOverWithTail makes b the primary of epoch 2, while a, which is stopped, has a row that b
// lacks.
func failOverWithTail(t *testing.T, ctx context.Context, a, b *node) {
	t.Helper()
	a.sql(ctx, `CREATE TABLE t (n int); INSERT INTO t VALUES (1)`)
	// The sender and not the receiver, because whatever has been sent arrives, however late.
	freezeProcess(t, a.backend(ctx, "walsender"))
	commit := a.background(ctx, `INSERT INTO t SELECT 2 FROM generate_series(1, 10000)`)
	a.waitsForStandby(ctx)
	check(t, "stop a", a.StopImmediate(ctx))
	if err := mustReturn(t, ctx, commit); err == nil {
		t.Fatal("the tail was acknowledged")
	}
	b.lead(ctx, 2)
	b.sql(ctx, `INSERT INTO t VALUES (3)`)
}

// rejoined checks that a follows b and has all its rows, and that commits wait for it.
func rejoined(t *testing.T, ctx context.Context, a, b *node) {
	t.Helper()
	a.streams(ctx)
	check(t, "disconnect solo", b.DisconnectSolo(ctx))
	lsn, err := b.ProveSync(ctx)
	check(t, "prove synchronous", err)
	a.replayed(ctx, lsn)
	const query = `SELECT string_agg(n::text, ',' ORDER BY n) FROM t`
	if got := a.value(ctx, query); got != "1,3" {
		t.Errorf("the old primary has rows %.40q, want 1,3", got)
	}
}

func TestAnOldPrimaryWithATailFollowsOnlyAfterRewind(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	failOverWithTail(t, ctx, a, b)

	check(t, "start a", a.Start(ctx, nil))
	if err := a.CheckUpstream(ctx); !errors.Is(err, ErrDiverged) {
		t.Errorf("check upstream: %v", err)
	}
	check(t, "follow", a.Follow(ctx))
	eventually(t, ctx, "PostgreSQL's refusal", func() bool {
		return strings.Contains(readAll(t, a.logPath()), "new timeline 3 forked off current database system timeline 2 before current recovery point")
	})
	check(t, "stop a", a.StopFast(ctx))

	// An ALTER SYSTEM on the source is the worst that a rewind can copy.
	b.sql(ctx, fmt.Sprintf(`ALTER SYSTEM SET port = %d`, b.cfg.Port))
	b.sql(ctx, `ALTER SYSTEM SET synchronous_commit = off`)
	var steps []string
	check(t, "rewind", a.Rewind(ctx, func(p Progress) { steps = append(steps, p.Step) }))
	if steps[len(steps)-1] != "rewinding" {
		t.Errorf("progress: %q", steps)
	}
	check(t, "start a", a.Start(ctx, nil))
	if got, want := a.value(ctx, `SHOW port`), fmt.Sprint(a.cfg.Port); got != want {
		t.Errorf("port %s after the rewind, want %s", got, want)
	}
	if o := a.observe(ctx); o.SynchronousCommit != "on" || o.SyncNames != SynchronousStandbyNames {
		t.Errorf("settings after the rewind: %q, %q", o.SynchronousCommit, o.SyncNames)
	}
	check(t, "follow", a.Follow(ctx))
	check(t, "check upstream", a.CheckUpstream(ctx))
	rejoined(t, ctx, a, b)
	tailIsKept(t, a)

	d, err := a.Inspect(ctx)
	check(t, "inspect", err)
	if !d.Complete || d.What != "rewind" || d.Promotion.Epoch != 0 {
		t.Errorf("after the rewind: %+v", d)
	}
}

// tailIsKept checks that an operator can find and read the WAL that only the node had.
func tailIsKept(t *testing.T, n *node) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(n.dir, "diverged", "*", "0000000200000000*"))
	check(t, "diverged", err)
	abouts, err := filepath.Glob(filepath.Join(n.dir, "diverged", "*", "about.json"))
	check(t, "diverged", err)
	if len(files) == 0 || len(abouts) != 1 {
		t.Fatalf("diverged WAL files %q, %q", files, abouts)
	}
	fi, err := os.Stat(files[0])
	check(t, "diverged", err)
	if fi.Size() != walSegmentMB<<20 {
		t.Errorf("%s has %d bytes", files[0], fi.Size())
	}
}

func TestRewindAfterACrashOfTheOldPrimary(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	failOverWithTail(t, ctx, a, b)
	found := false // as a leftover, before anything else writes there
	check(t, "rewind", a.Rewind(ctx, func(p Progress) {
		if p.Step == "rewinding" && p.TotalBytes > 0 {
			found = found || slices.ContainsFunc(a.mustProcesses(), func(p process) bool { return p.program == "pg_rewind" })
		}
	}))
	if !found {
		t.Error("pg_rewind doesn't count among the processes that write into the data directory")
	}
	check(t, "start a", a.Start(ctx, nil))
	check(t, "follow", a.Follow(ctx))
	rejoined(t, ctx, a, b)
	tailIsKept(t, a)
}

// The data are unusable after that, and the clone that repairs them removes them first.
func TestTailIsKeptBeforeARecoveryThatFails(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	failOverWithTail(t, ctx, a, b)
	programs := a.binDir()
	fails := withProgram(t, programs, "postgres", `[ "$1" != --single ] || exit 1; exec `+filepath.Join(programs, "postgres")+` "$@"`)
	a.fitting.Store(&fails)
	a.binDirGiven = true
	if err := a.Rewind(ctx, nil); err == nil {
		t.Fatal("the rewind has succeeded: the test shows nothing")
	}
	if d, err := a.Inspect(ctx); err != nil || d.Complete {
		t.Fatalf("the data are complete: the test shows nothing: %+v, %v", d, err)
	}
	tailIsKept(t, a)
}

func TestRewindThatIsCancelledBeforeItBeginsLeavesTheData(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	failOverWithTail(t, ctx, a, b)
	for _, step := range []string{"recovery", "rewinding"} {
		cancelled, cancel := context.WithCancel(ctx)
		err := a.Rewind(cancelled, func(p Progress) {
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
			check(t, "start", a.Start(ctx, nil))
			check(t, "stop", a.StopFast(ctx))
		}
	}
}

func TestAnOldPrimaryWithoutATailJustFollows(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	a.sql(ctx, `CREATE TABLE t (n int); INSERT INTO t VALUES (1)`)
	// The server must have written nothing of its own in between when it stops.
	eventually(t, ctx, "b has everything", func() bool {
		_, err := a.ProveSync(ctx)
		check(t, "prove synchronous", err)
		o := a.observe(ctx)
		return b.observe(ctx).ReceiveLSN == o.InsertLSN
	})
	check(t, "stop a", a.StopImmediate(ctx))
	b.lead(ctx, 2)
	b.sql(ctx, `INSERT INTO t VALUES (3)`)
	check(t, "start a", a.Start(ctx, nil))
	check(t, "check upstream", a.CheckUpstream(ctx))
	check(t, "follow", a.Follow(ctx))
	rejoined(t, ctx, a, b)
	if o := a.observe(ctx); o.Timeline != 3 {
		t.Errorf("timeline %d, want 3", o.Timeline)
	}
}

func TestAnInterruptedRewindIsRefusedAndRepairedByClone(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	failOverWithTail(t, ctx, a, b)
	cancelled, cancel := context.WithCancel(ctx)
	err := a.Rewind(cancelled, func(p Progress) {
		if p.Step == "rewinding" && p.TotalBytes > 0 {
			cancel()
		}
	})
	cancel()
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("rewind: %v", err)
	}
	d, err := a.Inspect(ctx)
	check(t, "inspect", err)
	if !d.Exists || d.Complete || d.Why != "interrupted: rewind" {
		t.Errorf("after the interruption: %+v", d)
	}
	if err := a.Start(ctx, nil); !errors.Is(err, ErrDataIncomplete) {
		t.Errorf("start: %v", err)
	}
	if err := a.Rewind(ctx, nil); !errors.Is(err, ErrDataIncomplete) {
		t.Errorf("rewind again: %v", err)
	}
	if a.Running() {
		t.Error("something runs")
	}

	b.sql(ctx, fmt.Sprintf(`ALTER SYSTEM SET port = %d`, b.cfg.Port))
	var copied bool
	check(t, "clone", a.Clone(ctx, "", func(p Progress) { copied = copied || p.DoneBytes > 0 && p.DoneBytes <= p.TotalBytes }))
	if !copied {
		t.Error("the clone showed no progress")
	}
	check(t, "start a", a.Start(ctx, nil))
	if got, want := a.value(ctx, `SHOW port`), fmt.Sprint(a.cfg.Port); got != want {
		t.Errorf("port %s after the clone, want %s", got, want)
	}
	check(t, "follow", a.Follow(ctx))
	rejoined(t, ctx, a, b)
	for _, left := range []string{newSuffix, oldSuffix} {
		if there, err := exists(a.cfg.DataDir + left); err != nil || there {
			t.Errorf("%s is still there (%v)", a.cfg.DataDir+left, err)
		}
	}
}

func TestCloneForWhichThereIsNoRoomLeavesTheOldData(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	a.sql(ctx, `SET synchronous_commit = local; CREATE TABLE t AS SELECT generate_series(1, 1000000) AS n`)
	check(t, "stop", b.StopFast(ctx))
	programs := b.binDir()
	slow := slowBaseBackup(t, programs)
	b.fitting.Store(&slow)
	b.binDirGiven = true // no others, if these don't answer at once
	for lacks, room := range map[string]fsutil.Usage{
		"and 65 MiB are free": {Free: 65 << 20, Total: 1 << 30},
		"and 500 are free":    {Free: 1 << 40, Total: 1 << 40, FreeInodes: 500, Inodes: 12_000},
	} {
		b.space = func(string) (fsutil.Usage, error) { return room, nil }
		if err := b.Clone(ctx, "", nil); !errors.Is(err, ErrNoRoom) || !strings.Contains(err.Error(), "rm -r "+service.ShellQuote(b.cfg.DataDir)) || !strings.Contains(err.Error(), lacks) {
			t.Errorf("without room: %v; want %q", err, lacks)
		}
	}
	if d, err := b.Inspect(ctx); err != nil || !d.Complete {
		t.Errorf("the old data are not what they were: %+v, %v", d, err)
	}
	if _, err := os.Stat(b.cfg.DataDir + newSuffix); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("what was copied is still there: %v", err)
	}
	b.fitting.Store(&programs)
	b.space = fsutil.SpaceOf
	check(t, "clone", b.Clone(ctx, "", nil))
}

// slowBaseBackup returns a directory of PostgreSQL's programs in which pg_basebackup takes a minute
// for these tests' data.
func slowBaseBackup(t *testing.T, programs string) string {
	t.Helper()
	return withProgram(t, programs, "pg_basebackup", "exec "+filepath.Join(programs, "pg_basebackup")+` --max-rate=1M "$@"`)
}

// withProgram returns a directory of PostgreSQL's programs in which one is a shell script.
func withProgram(t *testing.T, programs, name, script string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kineshim-programs-*") // PostgreSQL's user must be able to enter it
	check(t, "make a directory", err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	check(t, "open it", os.Chmod(dir, 0o755))
	all, err := os.ReadDir(programs)
	check(t, "list the programs", err)
	for _, e := range all {
		if e.Name() != name {
			check(t, "link", os.Symlink(filepath.Join(programs, e.Name()), filepath.Join(dir, e.Name())))
		}
	}
	check(t, "write", os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	return dir
}

// Whatever can't work must fail before anything is damaged.
func TestRewindAndCloneWithoutThePeerChangeNothing(t *testing.T) {
	ctx := testContext(t)
	a := newNode(t, freePort(t), freePort(t)).withData(ctx)
	a.startPrimary(ctx, 1)
	a.sql(ctx, `CREATE TABLE t (n int)`)
	if err := a.Rewind(ctx, nil); !errors.Is(err, ErrRunning) {
		t.Errorf("rewind while running: %v", err)
	}
	if err := a.Clone(ctx, "", nil); !errors.Is(err, ErrRunning) {
		t.Errorf("clone while running: %v", err)
	}
	check(t, "stop", a.StopImmediate(ctx))
	before, err := a.Inspect(ctx)
	check(t, "inspect", err)
	if err := a.Rewind(ctx, nil); !errors.Is(err, ErrNoPeer) {
		t.Errorf("rewind without a peer: %v", err)
	}
	if err := a.Clone(ctx, "", nil); err == nil {
		t.Error("clone without a peer succeeded")
	}
	d, err := a.Inspect(ctx)
	check(t, "inspect", err)
	if d.Checkpoint != before.Checkpoint || d.ControlState != before.ControlState {
		t.Errorf("it has recovered: %+v, before %+v", d, before)
	}
	if !d.Complete || d.What != "initdb" || d.Promotion.Epoch != 1 || d.Promotion.Timeline != 2 {
		t.Errorf("afterwards: %+v", d)
	}
	check(t, "start", a.Start(ctx, nil))
	if got := a.value(ctx, `SELECT count(*) FROM t`); got != "0" {
		t.Errorf("count: %s", got)
	}
}

// However it was stopped, a standby on its primary's timeline has only WAL from there. If it
// recovered alone, it would add WAL of its own.
func TestStandbyOfThePeersTimelineIsNotRewound(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	a.sql(ctx, `CREATE TABLE t (n int); INSERT INTO t VALUES (1), (3)`)
	check(t, "stop", b.StopImmediate(ctx))
	before, err := b.Inspect(ctx)
	check(t, "inspect", err)
	if before.rewindable() {
		t.Fatalf("it has been stopped in good order: %+v", before)
	}
	check(t, "rewind", b.Rewind(ctx, nil))
	d, err := b.Inspect(ctx)
	check(t, "inspect", err)
	if d != before {
		t.Errorf("%+v, before %+v", d, before)
	}
	if _, err := os.Stat(filepath.Join(b.dir, "diverged")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("diverged WAL is kept, and pushes out what is: %v", err)
	}
	check(t, "start", b.Start(ctx, nil))
	check(t, "follow", b.Follow(ctx))
	rejoined(t, ctx, b, a)
}

func TestRewindThatWouldKeepWhatRecoveryHasWrittenIsRefused(t *testing.T) {
	for line, back := range map[string]record.LSN{
		"pg_rewind: servers diverged at WAL location 0/3000098 on timeline 2":                  0,
		"pg_rewind: no rewind required":                                                        0,
		"pg_rewind: rewinding from last common checkpoint at 0/2000060 on timeline 2":          0x2000060,
		"pg_rewind: rewinding from last common checkpoint at 1/0A000060 on timeline 2 (in 18)": 0x10A000060,
		"pg_rewind: rewinding from last common checkpoint at nowhere on timeline 2":            0,
	} {
		var p rewindPlan
		p.read(line)
		if p.common != back {
			t.Errorf("%s: %s", line, p.common)
		}
	}
	for _, c := range []struct {
		common, checkpoint record.LSN
		good               bool
	}{{0, 100, false}, {101, 100, false}, {100, 100, true}, {50, 100, true}} {
		if err := (rewindPlan{c.common}).goesBackTo(c.checkpoint); (err == nil) != c.good {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestADataDirectoryThatWasNotMadeHereIsRefused(t *testing.T) {
	ctx := testContext(t)
	a := newNode(t, freePort(t), 1).withData(ctx)
	marker := a.dataMarkerPath()
	content := readAll(t, marker)
	check(t, "remove the marker", os.Remove(marker))
	if err := a.Start(ctx, nil); !errors.Is(err, ErrDataIncomplete) {
		t.Errorf("start without a marker: %v", err)
	}
	d, err := a.Inspect(ctx)
	check(t, "inspect", err)
	other := strings.Replace(content, fmt.Sprint(d.SystemID), fmt.Sprint(d.SystemID+1), 1)
	check(t, "marker", a.writeDurably(marker, []byte(other)))
	if err := a.Start(ctx, nil); !errors.Is(err, ErrDataIncomplete) {
		t.Errorf("start of another database: %v", err)
	}
	check(t, "marker", a.writeDurably(marker, []byte(content)))
	check(t, "start", a.Start(ctx, nil))
}

// After a forced promotion, the WAL that a clone replaces may have the only copy of confirmed
// writes.
func TestACloneKeepsAllWALIfItCannotTellWhatOnlyItHas(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	failOverWithTail(t, ctx, a, b)
	check(t, "damage the history", os.WriteFile(filepath.Join(a.cfg.DataDir, "pg_wal", "00000002.history"), []byte("?"), 0o600))
	check(t, "clone", a.Clone(ctx, "", nil))
	files, err := filepath.Glob(filepath.Join(a.dir, "diverged", "*", "0000000200000000*"))
	if err != nil || len(files) == 0 {
		t.Errorf("kept: %q, %v", files, err)
	}
	check(t, "start a", a.Start(ctx, nil))
	check(t, "follow", a.Follow(ctx))
	rejoined(t, ctx, a, b)
}

// A clone may be killed when it has moved the old WAL aside, and hasn't put the copy in place yet.
func TestDataWhoseWALWasMovedAsideAreCopiedAnew(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	failOverWithTail(t, ctx, a, b)
	kept := a.tailDir(time.Now())
	check(t, "make room", os.MkdirAll(filepath.Dir(kept), 0o700))
	check(t, "move the WAL", os.Rename(a.walDir(), kept))
	if d, err := a.Inspect(ctx); err != nil || d.Complete {
		t.Errorf("data without WAL: %+v, %v", d, err)
	}
	check(t, "clone", a.Clone(ctx, "", nil))
	if files, err := filepath.Glob(filepath.Join(kept, "0000000200000000*")); err != nil || len(files) == 0 {
		t.Errorf("kept: %q, %v", files, err)
	}
	check(t, "start a", a.Start(ctx, nil))
	check(t, "follow", a.Follow(ctx))
	rejoined(t, ctx, a, b)
}
