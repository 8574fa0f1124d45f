package scrub_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"kineshim/internal/damage"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/scrub"
	"kineshim/postgres/tablefiles"
)

const (
	commitLog   = "pg_xact/0000"
	xidsPerPage = 4 * page
	// The statuses in the commit log.
	inProgress, committed, subCommitted = 0, 1, 3
)

// subtransactions uses up n transaction IDs, and leaves no row that names one.
func subtransactions(n int) string {
	return fmt.Sprintf(`DO $$ BEGIN FOR i IN 1..%d LOOP
		BEGIN PERFORM pg_logical_emit_message(true, '', ''); EXCEPTION WHEN division_by_zero THEN END;
		END LOOP; END $$`, n)
}

// commit runs a change in the application's database, and returns its transaction.
func commit(t *testing.T, ctx context.Context, n *Node, change string) int {
	query := "WITH changed AS (" + change + ") SELECT pg_current_xact_id()"
	xid, err := strconv.Atoi(n.ValueIn(ctx, shop.Database, query))
	Check(t, change, err)
	return xid
}

func setStatus(xid int, status byte) fault {
	return func(b []byte) []byte {
		shift := xid % 4 * 2
		b[xid/4] = b[xid/4]&^(3<<shift) | status<<shift
		return b
	}
}

// expectInCommitLog damages the commit log, and expects findings about it alone, until it is repaired.
func expectInCommitLog(t *testing.T, ctx context.Context, n *Node, f fault) {
	t.Helper()
	repair := inject(t, n, commitLog, f)
	found := expect(t, ctx, n, damage.Files)
	if files := slices.Compact(filesIn(found)); !slices.Equal(files, []string{"pg_xact"}) {
		t.Errorf("findings in %v", files)
	}
	if err := n.CheckHeaps(ctx, shop.Database, nil); !errors.Is(err, scrub.ErrDamaged) {
		t.Errorf("a dump would read the tables: %v", err)
	}
	recheck(t, ctx, n, found, 0)
	repair()
	recheck(t, ctx, n, found, len(found))
}

func TestScrub_FindsLostCommitsThatNoRowShows(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	a.SQL(ctx, subtransactions(xidsPerPage))
	flush(t, ctx, a, b)
	older := readFile(t, a, commitLog)
	a.SQL(ctx, subtransactions(xidsPerPage))
	flush(t, ctx, a, b)
	for seed := range uint64(12) {
		rng := rand.New(rand.NewPCG(seed, 0))
		xid := xidsPerPage + rng.IntN(xidsPerPage) // all on this page have committed
		c := []struct {
			name  string
			fault fault
		}{
			{"cleared bit", setStatus(xid, inProgress)},
			{"set bit", setStatus(xid, subCommitted)},
			{"zeroed sector", overwrite(xid/4/512*512, 512, 0)},
			{"stale page", stale(older, 1)},
			{"truncated", truncate(xid / 4)},
			{"deleted", remove},
		}[seed/2]
		t.Run(fmt.Sprintf("seed %d: %s", seed, c.name), func(t *testing.T) {
			expectInCommitLog(t, ctx, []*Node{a, b}[seed%2], c.fault)
		})
	}
	t.Run("the standby has the commit only in memory", func(t *testing.T) {
		xid := commit(t, ctx, a, `INSERT INTO small VALUES (0)`)
		a.SQL(ctx, `CHECKPOINT`)
		b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)
		expectInCommitLog(t, ctx, a, setStatus(xid, inProgress))
	})
}

func TestScrub_FindsLostCommitsWithoutPeer(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	b.TakeOver(ctx, a, 2)
	for _, change := range []string{`INSERT INTO small VALUES (0)`, `DELETE FROM small WHERE id = 0`} {
		xid := commit(t, ctx, b, change)
		b.In(ctx, shop.Database, `SELECT count(v) FROM small`, `CHECKPOINT`)
		expectInCommitLog(t, ctx, b, setStatus(xid, inProgress))
	}
}

// The commit log is intact again, but a read has left its wrong answer in the row.
func TestScrub_FindsRevertedChanges(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	insertion := commit(t, ctx, a, `INSERT INTO small VALUES (0)`)
	deletion := commit(t, ctx, a, `DELETE FROM large WHERE id = 6000`)
	a.SQL(ctx, subtransactions(xidsPerPage)) // so that PostgreSQL doesn't write their page again
	var repair func()
	a.Restart(ctx, func() {
		repair = inject(t, a, commitLog, setStatus(insertion, inProgress))
		inject(t, a, commitLog, setStatus(deletion, inProgress))
	})
	a.MakePrimary(ctx, 2)
	const counts = `SELECT (SELECT count(*) FROM small) || ' ' || (SELECT count(*) FROM large)`
	if got := a.ValueIn(ctx, shop.Database, counts); got != "2000 6000" {
		t.Fatalf("%s rows: the damage hasn't undone the changes", got)
	}
	repair()
	flush(t, ctx, a, b)
	for _, n := range []*Node{a, b} {
		if found := expect(t, ctx, n, damage.Applications); len(found.Where(isReverted)) != 2 {
			t.Errorf("want a reverted change in each table: %v", found)
		}
	}
	found := expect(t, ctx, a, damage.Applications).Where(isReverted)
	a.In(ctx, shop.Database, `VACUUM (FREEZE, INDEX_CLEANUP on) small`)
	recheck(t, ctx, a, found, 0)
	a.In(ctx, shop.Database, `DROP TABLE small, large`)
	recheck(t, ctx, a, found, len(found))
}

func isReverted(f damage.Finding) bool {
	evidence, _ := tablefiles.ParseEvidence(f.Evidence)
	return evidence.Kind == tablefiles.Reverted
}

// interruptedPair returns a pair that has failed over during a transaction, and that one's ID.
func interruptedPair(t *testing.T, ctx context.Context) (primary, standby *Node, xid int) {
	a, b := filledPair(t, ctx)
	conn := a.Session(ctx, shop.Database)
	Check(t, "begin", pgsession.Execute(ctx, conn, `BEGIN; UPDATE large SET name = '' WHERE id < 99`))
	Check(t, "subtransactions", pgsession.Execute(ctx, conn, subtransactions(xidsPerPage)))
	xid, err := strconv.Atoi(Value(t, ctx, conn, `SELECT pg_current_xact_id()`))
	Check(t, "transaction", err)
	b.TakeOver(ctx, a, 2)
	Check(t, "clone", a.Clone(ctx, "", nil))
	Check(t, "start", a.Start(ctx, nil))
	Check(t, "follow", a.Follow(ctx))
	flush(t, ctx, b, a)
	return b, a, xid
}

func TestScrub_AcceptsTransactionsThatChangedNothing(t *testing.T) {
	ctx := Context(t)
	a, b, _ := interruptedPair(t, ctx)
	a.In(ctx, shop.Database,
		`BEGIN; INSERT INTO small VALUES (0); DELETE FROM small WHERE id = 10; ROLLBACK`,
		`BEGIN; SAVEPOINT s; DELETE FROM small WHERE id = 11; ROLLBACK TO s; COMMIT`,
		`SELECT FROM small WHERE id = 12 FOR UPDATE`,
		`BEGIN; SELECT FROM small WHERE id = 13 FOR KEY SHARE; SAVEPOINT s; UPDATE small SET v = v WHERE id = 13; COMMIT`,
		`INSERT INTO small VALUES (14) ON CONFLICT (id) DO UPDATE SET v = NULL`)
	for _, setHints := range []string{`SELECT count(v) FROM small; SELECT count(filler) FROM large`, `ANALYZE`, `VACUUM`} {
		a.In(ctx, shop.Database, setHints)
		flush(t, ctx, a, b)
		expect(t, ctx, a, damage.None)
		expect(t, ctx, b, damage.None)
	}
}

func TestScrub_IgnoresPeerWithGarbageInCommitLog(t *testing.T) {
	ctx := Context(t)
	a, b, xid := interruptedPair(t, ctx)
	a.Restart(ctx, func() {
		inject(t, a, commitLog, setStatus(xid, committed))
		inject(t, a, commitLog, setStatus(xid+1, subCommitted))
	})
	a.MakePrimary(ctx, 3)
	flush(t, ctx, a, b)
	expect(t, ctx, b, damage.None)
	expect(t, ctx, a, damage.Files)
}

func TestScrub_IgnoresCommitsOfDivergedPeer(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	conn := a.Session(ctx, shop.Database)
	Check(t, "begin", pgsession.Execute(ctx, conn, `BEGIN; INSERT INTO small VALUES (0)`))
	flush(t, ctx, a, b)
	b.MakePrimary(ctx, 2)
	Check(t, "commit", pgsession.Execute(ctx, conn, `SET LOCAL synchronous_commit = local; COMMIT`))
	expect(t, ctx, b, damage.None)
	a.Restart(ctx, func() {})
	expect(t, ctx, b, damage.None)
}

// The standby's last restartpoint is a shutdown checkpoint, after which an older transaction commits.
func TestScrub_AcceptsPreparedTransactionAcrossShutdown(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, WithSettings(map[string]string{"max_prepared_transactions": "1"}))
	a.SQL(ctx, `BEGIN; CREATE TABLE t (); PREPARE TRANSACTION 'p'`)
	a.SQL(ctx, `CREATE TABLE later ()`)
	postmaster, err := a.Process.Current()
	Check(t, "postmaster", err)
	Check(t, "fast shutdown", syscall.Kill(postmaster.PID, syscall.SIGINT))
	<-postmaster.Context.Done()
	b.AwaitReplayed(ctx, b.MustObserve(ctx).ReceiveLSN)
	b.SQL(ctx, `CHECKPOINT`)
	// A promotion would cause another checkpoint.
	a.StartPlain(ctx, "max_prepared_transactions=1")
	a.SQL(ctx, `COMMIT PREPARED 'p'`)
	b.AwaitStreaming(ctx)
	expect(t, ctx, b, damage.None)
}

func TestScrub_AcceptsTruncatedCommitLog(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	for range 32 {
		a.SQL(ctx, subtransactions(xidsPerPage))
	}
	flush(t, ctx, a, b)
	a.SQL(ctx, `ALTER DATABASE template0 ALLOW_CONNECTIONS true`)
	for _, database := range []string{"template0", "template1", "postgres", postgres.Database} {
		a.In(ctx, database, `VACUUM FREEZE`)
	}
	b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)
	for _, n := range []*Node{b, a} { // the standby's restartpoint precedes the truncation
		if first := n.Value(ctx, `SELECT min(name) FROM pg_ls_dir('pg_xact') name`); first != "0001" {
			t.Fatalf("the commit log begins with file %s", first)
		}
		expect(t, ctx, n, damage.None)
	}
}

// The standby's last restartpoint is from a shutdown, so the scrub relies on pg_control's next ID.
func TestScrub_StandbyReplaysACheckpointMeanwhile(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	postmaster := a.Process.Last()
	Check(t, "fast shutdown", syscall.Kill(postmaster.PID, syscall.SIGINT))
	<-postmaster.Context.Done()

	stopped, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	b.AwaitReplayed(ctx, stopped.Checkpoint+1)

	report := b.ScrubCommitLog(ctx, func() {
		a.StartPrimary(ctx, 2)
		Check(t, "follow", b.Follow(ctx))

		// Replaying a drop writes pg_control.
		a.In(ctx, "postgres", "CREATE TABLE dropped ()", "CHECKPOINT", "DROP TABLE dropped")
		b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)
	})
	if len(report.Found) > 0 || report.OwnErr != nil {
		t.Errorf("the intact standby: %+v, want an empty report", report)
	}
}
