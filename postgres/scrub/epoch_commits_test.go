package scrub_test

import (
	"errors"
	"testing"

	"kineshim/internal/damage"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
)

func TestCheckEpochCommits_FindsLostCommitAlone(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	b.TakeOver(ctx, a, 2)
	b.In(ctx, shop.Database, `BEGIN; INSERT INTO small VALUES (0); ROLLBACK`)
	xid := commit(t, ctx, b, `INSERT INTO small VALUES (0)`)
	b.SQL(ctx, subtransactions(xidsPerPage))
	b.Restart(ctx, func() {})
	Check(t, "intact", b.CheckEpochCommits(ctx))

	inject(t, b, commitLog, setStatus(xid, inProgress))
	err := b.CheckEpochCommits(ctx)
	found := damage.Verdict{damage.In(err)}
	if found.Scope() != damage.Files {
		t.Fatalf("%v, want a finding", err)
	}
	b.MakePrimary(ctx, 3)
	recheck(t, ctx, b, found, 0)
	inject(t, b, commitLog, setStatus(xid, committed))
	recheck(t, ctx, b, found, 1)
}

func TestCheckEpochCommits_AcceptsInterruptedTransactions(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	b.TakeOver(ctx, a, 2)
	Check(t, "begin", pgsession.Execute(ctx, b.Session(ctx, postgres.Database), `BEGIN; CREATE TABLE t ()`))
	b.Restart(ctx, func() {})
	Check(t, "after a crash", b.CheckEpochCommits(ctx))

	_, err := b.Freeze(ctx)
	Check(t, "freeze", err)
	_, _, err = b.Promote(ctx, 3)
	Check(t, "promote", err)
	b.Restart(ctx, func() {})
	Check(t, "after a promotion that committed no epoch", b.CheckEpochCommits(ctx))

	b.MakePrimary(ctx, 4)
	b.Restart(ctx, func() {})
	Check(t, "in a later epoch", b.CheckEpochCommits(ctx))

	b.MakePrimary(ctx, 5)
	Check(t, "begin", pgsession.Execute(ctx, b.Session(ctx, postgres.Database), `BEGIN;`+subtransactions(100)))
	b.SQL(ctx, `CHECKPOINT`)
	Check(t, "stop", b.StopImmediate(ctx))
	if err := b.Start(ctx, nil); !errors.Is(err, postgres.ErrSnapshotPending) {
		t.Fatalf("start: %v", err)
	}
	Check(t, "finish recovery", b.FinishRecovery(ctx))
	Check(t, "start", b.Start(ctx, nil))
	Check(t, "after a recovery on the same timeline", b.CheckEpochCommits(ctx))
}
