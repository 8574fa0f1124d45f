package replication_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/datadir"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/replication"
	"kineshim/testkit/testenv"
)

// promotionsWithoutWAL is more than the timelines that a segment may have.
const promotionsWithoutWAL = 3 * replication.TimelinesOfSegment

// switchTimeout is how long after a promotion the shared segment may still be in use.
const switchTimeout = replication.CheckpointAfter + 15*time.Second

// A cluster that fails over repeatedly, but writes little, must not fill the disk with copies of
// one segment.
func TestPromote_LimitsCopiesOfSegment(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	segments := map[string]bool{}
	for epoch := range uint64(promotionsWithoutWAL) {
		a.StartPrimary(ctx, epoch+1)
		testenv.Within(t, switchTimeout, "the current segment has few copies", func() error {
			present := a.Value(ctx, `SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 9)`)
			segments[present] = true
			copies, err := filepath.Glob(filepath.Join(a.Config.DataDir, "pg_wal", "????????"+present))
			Check(t, "list", err)
			if len(copies) > replication.TimelinesOfSegment {
				return fmt.Errorf("its copies are %v", copies)
			}
			return nil
		})
		Check(t, "stop", a.StopImmediate(ctx))
	}
	if len(segments) < 2 {
		t.Errorf("all promotions were in %v, so the limit was not exercised", segments)
	}
	if len(segments) > promotionsWithoutWAL/replication.TimelinesOfSegment+1 {
		t.Errorf("%d promotions wrote on %d segments: each that is left costs %d MB", promotionsWithoutWAL, len(segments),
			datadir.WALSegmentMB)
	}
}

// A recovery conflict can terminate the session while the last WAL is replayed.
func TestPromote_SurvivesTerminatedSession(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	_, err := a.Freeze(ctx)
	Check(t, "freeze", err)
	thaw := FreezeProcess(t, a.Backend(ctx, "startup"))
	result := make(chan error, 1)
	go func() {
		_, _, err := a.Promote(ctx, 1)
		result <- err
	}()
	testenv.Until(t, "the promotion is requested", func() bool {
		_, err := os.Stat(filepath.Join(a.Config.DataDir, "promote"))
		return err == nil
	})
	testenv.Until(t, "the waiting session is terminated", func() bool {
		return a.Value(ctx, `SELECT count(pg_terminate_backend(pid, 60000)) FROM pg_stat_activity
			WHERE query = 'SELECT to_json(pg_is_in_recovery())'`) != "0"
	})
	thaw()
	Check(t, "promote", MustReturn(t, ctx, result))
	marker, err := a.Dir.ReadPromotion()
	Check(t, "read the marker", err)
	if o := a.MustObserve(ctx); o.InRecovery || marker.Timeline != o.Timeline {
		t.Errorf("marker %+v, observation %+v", marker, o)
	}
}

// An attempt to follow fetches the history of the primary's timeline, although it fails.
func TestStart_ReplaysDivergedWALAfterAnAttemptToFollow(t *testing.T) {
	for name, stop := range map[string]func(*Node, context.Context) error{
		"crash": (*Node).StopImmediate, "shutdown": (*Node).StopFast,
	} {
		t.Run(name, func(t *testing.T) {
			ctx := Context(t)
			a, b := Pair(t, ctx)
			a.SQL(ctx, `CREATE TABLE lost (n int)`)
			_, err := b.Freeze(ctx)
			Check(t, "freeze", err)
			a.SQL(ctx, `SET synchronous_commit = local; INSERT INTO lost VALUES (1)`)
			Check(t, "stop", a.StopImmediate(ctx))
			b.MakePrimary(ctx, 2)

			Check(t, "start", a.Start(ctx, nil))
			Check(t, "replay", a.AwaitReplay(ctx, nil))
			Check(t, "follow", a.Follow(ctx))
			history := a.History.HistoryPath(b.MustObserve(ctx).Timeline)
			testenv.Until(t, "a has fetched the history", func() bool {
				_, err := os.Stat(history)
				return err == nil
			})
			Check(t, "stop", stop(a, ctx))
			Check(t, "restart", a.Start(ctx, nil))
			Check(t, "replay", a.AwaitReplay(ctx, nil))
			if rows := a.Value(ctx, `SELECT count(*) FROM lost`); rows != "1" {
				t.Errorf("%s rows, want the one that only a has", rows)
			}
		})
	}
}

// Each node was promoted to the same timeline, and has commits on it and before it.
func TestFindTail_AfterASplitIncludesTheNodesOwnTimelines(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	commitOnA := func() (xid string) {
		a.SQL(ctx, `SET synchronous_commit = local; INSERT INTO lost VALUES (1)`)
		return a.Value(ctx, `SELECT max(xmin::text::bigint)::text FROM lost`)
	}
	restartA := func() {
		Check(t, "stop", a.StopImmediate(ctx))
		Check(t, "start", a.Start(ctx, nil))
		Check(t, "replay", a.AwaitReplay(ctx, nil))
	}

	a.SQL(ctx, `CREATE TABLE lost (n int)`)
	b.MakePrimary(ctx, 2)
	first := commitOnA()
	restartA()
	a.MakePrimary(ctx, 2)
	second := commitOnA()
	restartA()
	if own, peer := a.MustObserve(ctx).Timeline, b.MustObserve(ctx).Timeline; own != peer {
		t.Fatalf("the timelines are %d and %d; want the same number", own, peer)
	}

	tail, err := a.FindTail(ctx, postgres.TailSearch{OwnTimelines: true})
	Check(t, "find the tail", err)
	commits, err := a.ReadTailCommits(ctx, tail)
	Check(t, "read the tail", err)
	for _, xid := range []string{first, second} {
		if !slices.ContainsFunc(commits.XIDs, func(x uint32) bool { return fmt.Sprint(x) == xid }) {
			t.Errorf("%+v in %+v lacks transaction %s", commits, tail, xid)
		}
	}
}

// b is promoted as a fallback while it lacks a's last commits, and a is cloned from it.
func TestFallback_SkipsTimelinesAndTheOtherNodeFindsItsCommits(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE lost (n int)`)
	_, err := b.Freeze(ctx)
	Check(t, "freeze", err)
	a.SQL(ctx, `SELECT pg_switch_wal()`) // the tail spans two files
	a.SQL(ctx, `SET synchronous_commit = local; INSERT INTO lost VALUES (1)`)
	xid := a.Value(ctx, `SELECT xmin::text FROM lost`)
	before := a.MustObserve(ctx).Timeline
	Check(t, "stop", a.StopImmediate(ctx))

	Check(t, "skip", b.SkipTimelines(ctx, 2))
	Check(t, "stop", b.StopImmediate(ctx)) // the data must stay valid
	Check(t, "start", b.Start(ctx, nil))
	Check(t, "skip again", b.SkipTimelines(ctx, 2))
	b.MakePrimary(ctx, 2)
	if got := b.MustObserve(ctx).Timeline; got != before+3 {
		t.Fatalf("timeline %d after %d", got, before)
	}

	Check(t, "start", a.Start(ctx, nil))
	Check(t, "replay", a.AwaitReplay(ctx, nil))
	tail, err := a.FindTail(ctx, postgres.TailSearch{})
	Check(t, "find the tail", err)
	// Preallocated WAL files have no header. With this many, one is likely to be listed first.
	for i := range 300 {
		name := filepath.Join(a.Dir.WALDir(), fmt.Sprintf("%08X%08X%08X", before, 1+i, 0))
		Check(t, "preallocate", os.WriteFile(name, make([]byte, 8192), 0o644))
	}
	commits, err := a.ReadTailCommits(ctx, tail)
	Check(t, "read the tail", err)
	if fmt.Sprint(commits.XIDs) != "["+xid+"]" || commits.Applications {
		t.Errorf("%+v in %+v, want transaction %s", commits, tail, xid)
	}

	kept := a.Config.DataDir + ".kept"
	Check(t, "stop", a.StopImmediate(ctx))
	Check(t, "clone", a.Clone(ctx, kept, nil))
	_, err = os.Stat(kept + "/pg_wal")
	Check(t, "the kept data directory", err)
	Check(t, "start", a.Start(ctx, nil))
	Check(t, "follow", a.Follow(ctx))
	a.AwaitStreaming(ctx)
}
