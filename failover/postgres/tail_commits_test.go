package postgres

import (
	"fmt"
	"os"
	"testing"
)

// b is promoted as a fallback while it lacks a's last commits, and a is cloned from it.
func TestFallback_SkipsTimelinesAndTheOtherNodeFindsItsCommits(t *testing.T) {
	ctx := testContext(t)
	a, b := pair(t, ctx)
	a.sql(ctx, `CREATE TABLE lost (n int)`)
	_, err := b.Freeze(ctx)
	check(t, "freeze", err)
	a.sql(ctx, `SET synchronous_commit = local; INSERT INTO lost VALUES (1)`)
	xid := a.value(ctx, `SELECT xmin::text FROM lost`)
	before := a.observe(ctx).Timeline
	check(t, "stop", a.StopImmediate(ctx))

	check(t, "skip", b.SkipTimelines(ctx, 2))
	check(t, "stop", b.StopImmediate(ctx)) // the data must stay valid
	check(t, "start", b.Start(ctx, nil))
	check(t, "skip again", b.SkipTimelines(ctx, 2))
	b.lead(ctx, 2)
	if got := b.observe(ctx).Timeline; got != before+3 {
		t.Fatalf("timeline %d after %d", got, before)
	}

	check(t, "start", a.Start(ctx, nil))
	check(t, "replay", a.AwaitReplay(ctx, nil))
	tail, err := a.FindTail(ctx)
	check(t, "find the tail", err)
	commits, err := a.ReadTailCommits(ctx, tail)
	check(t, "read the tail", err)
	if fmt.Sprint(commits.XIDs) != "["+xid+"]" || commits.Applications {
		t.Errorf("%+v in %+v, want transaction %s", commits, tail, xid)
	}

	kept := a.cfg.DataDir + ".kept"
	check(t, "stop", a.StopImmediate(ctx))
	check(t, "clone", a.Clone(ctx, kept, nil))
	_, err = os.Stat(kept + "/pg_wal")
	check(t, "the kept data directory", err)
	check(t, "start", a.Start(ctx, nil))
	check(t, "follow", a.Follow(ctx))
	a.streams(ctx)
}

func TestCommitScan_NotesCommitsOutsideOurDatabase(t *testing.T) {
	const format = "rmgr: %-11s len (rec/tot):     59/    59, tx: %10d, lsn: 0/0156A0B8, prev 0/0156A080, desc: %s"
	scan := commitScan{database: "16384", inDatabase: map[string]bool{}}
	for _, c := range []struct {
		manager   string
		xid       int
		text      string
		commits   int
		elsewhere bool
	}{
		{"Heap", 7, "INSERT off 1 flags 0x00, blkref #0: rel 1663/16384/16385 blk 0", 0, false},
		{"Heap", 8, "INSERT off: 1, flags: 0x00, blkref #0: rel 1663/20000/16384 blk 0", 0, false},
		{"Transaction", 9, "ABORT 2026-01-02 03:04:05.000000 UTC", 0, false},
		{"Transaction", 7, "COMMIT 2026-01-02 03:04:05.000000 UTC", 1, false},
		{"Transaction", 8, "COMMIT 2026-01-02 03:04:05.000000 UTC", 2, true},
	} {
		scan.read(fmt.Sprintf(format, c.manager, c.xid, c.text))
		if len(scan.xids) != c.commits || scan.elsewhere != c.elsewhere {
			t.Errorf("after %+v: %+v", c, scan)
		}
	}
}
