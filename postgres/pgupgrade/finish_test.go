package pgupgrade

import (
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
)

func TestFinish_LeavesNoInterruptedTransactionInTheEpoch(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx)
	check(t, "stop the primary", p.StopImmediate(ctx))
	p.lead(ctx, 2)
	u := p.successor()
	check(t, "fill", u.Fill(ctx, nil))

	// The rehearsal interrupts this transaction, and takes the copy to the primary's timeline.
	conn, err := u.here(ctx, postgres.Database, nil)
	check(t, "connect", err)
	defer pgsession.CloseSession(conn)
	check(t, "begin", pgsession.Execute(ctx, conn, `BEGIN; CREATE TABLE public.t ()`))

	node := u.cfg.Node
	node.BinDir = u.cfg.BinDir
	adopter, err := pgserver.New(node)
	check(t, "the node's server", err)
	defer closeServer(t, adopter)
	u.cfg.Adopter = adopter
	check(t, "rehearse", u.Rehearse(ctx))

	r, err := u.Finish(ctx)
	check(t, "finish", err)
	check(t, "adopt", adopter.Adopt(ctx, r.Dir, r.SystemID))
	check(t, "start", adopter.Start(ctx, nil))

	const timeline = `SELECT timeline_id FROM pg_control_checkpoint()`
	sql(t, ctx, p.Server, "postgres", `CHECKPOINT`)
	if was, is := sql(t, ctx, p.Server, "postgres", timeline), sql(t, ctx, adopter, "postgres", timeline); was != is {
		t.Fatalf("the copy is on timeline %s, but this test needs it on the primary's, %s", is, was)
	}
	check(t, "the commit log", adopter.CheckEpochCommits(ctx))
}
