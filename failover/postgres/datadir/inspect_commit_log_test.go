package datadir_test

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/failover/postgres/commitlog"
	. "kineshim/failover/postgres/pgfixture"
)

// fillCommitLogPage inserts rows in more subtransactions than one page of pg_xact holds.
const fillCommitLogPage = `CREATE TABLE filler (n int);
	DO $$ BEGIN FOR n IN 1..33000 LOOP
		BEGIN INSERT INTO filler VALUES (n); EXCEPTION WHEN division_by_zero THEN END;
	END LOOP; END $$`

// Only a restartpoint flushes a standby's pg_xact. Until then, any power cut can take its new pages.
func TestInspect_StandbyNeedsOnlyTheFlushedCommitLog(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.In(ctx, "postgres", fillCommitLogPage, "CHECKPOINT")

	// Replaying a drop writes pg_control, as evicting a buffer does.
	a.In(ctx, "postgres", "CREATE TABLE dropped ()", "DROP TABLE dropped")
	b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)

	survivesLossOfLastPage := func() bool {
		Check(t, "stop", b.StopImmediate(ctx))
		Check(t, "truncate", os.Truncate(filepath.Join(b.Config.DataDir, commitlog.Dir, "0000"), commitlog.PageBytes))

		d, err := b.Inspect(ctx)
		Check(t, "inspect", err)
		return d.Complete
	}

	if !survivesLossOfLastPage() {
		t.Fatal("the data is incomplete without a page that recovery writes again")
	}
	Check(t, "start", b.Start(ctx, nil))
	if rows := b.ValueIn(ctx, "postgres", "SELECT count(*) FROM filler"); rows != "33000" {
		t.Errorf("%s rows after recovery, want 33000", rows)
	}

	b.SQL(ctx, "CHECKPOINT")
	if survivesLossOfLastPage() {
		t.Error("the data is complete without a page that a restartpoint has flushed")
	}
}
