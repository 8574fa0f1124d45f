package pgserver_test

import (
	"errors"
	"strings"
	"testing"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
)

func TestPendingSnapshot_StandbyWithoutPrimary(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t (i int); INSERT INTO t VALUES (1)`)
	Check(t, "open savepoints", pgsession.Execute(ctx, a.Session(ctx, postgres.Database),
		`BEGIN;`+strings.Repeat(`SAVEPOINT s; INSERT INTO t VALUES (2);`, 70)))
	a.SQL(ctx, `CHECKPOINT`)
	_, err := a.AwaitStandby(ctx)
	Check(t, "replicate", err)

	Check(t, "stop a", a.StopImmediate(ctx))
	end, err := b.Freeze(ctx)
	Check(t, "freeze", err)
	b.AwaitReplayed(ctx, end)
	Check(t, "stop b", b.StopFast(ctx))

	// Either wrong error would get the data replaced.
	if err := b.Start(ctx, nil); !errors.Is(err, postgres.ErrSnapshotPending) || errors.Is(err, postgres.ErrWALMissing) {
		t.Fatalf("Start() = %v; want only ErrSnapshotPending", err)
	}
	if err := b.StartFollowing(ctx, nil); !errors.Is(err, postgres.ErrNoPeer) || errors.Is(err, postgres.ErrCannotFollow) {
		t.Fatalf("StartFollowing() = %v; want ErrNoPeer without ErrCannotFollow", err)
	}

	Check(t, "finish the recovery", b.FinishRecoveryOnNewTimeline(ctx, 2))
	data, err := b.Inspect(ctx)
	Check(t, "inspect", err)
	if _, fork, err := b.History.SwitchPoint(data.Timeline); err != nil || fork != end {
		t.Errorf("SwitchPoint() = %v, %v; want the end of the received WAL, %v", fork, err, end)
	}
	if !data.Promotion.FinishedRecovery {
		t.Errorf("the marker is %+v, want a finished recovery", data.Promotion)
	}

	b.StartPrimary(ctx, 2)
	if got := b.Value(ctx, `SELECT sum(i) FROM t`); got != "1" {
		t.Errorf("the rows' sum is %s, want 1", got)
	}
	if marker, err := b.Dir.ReadPromotion(); err != nil || marker.FinishedRecovery {
		t.Errorf("after the promotion, ReadPromotion() = %+v, %v; want no finished recovery", marker, err)
	}
}
