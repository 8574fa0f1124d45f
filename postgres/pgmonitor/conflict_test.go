package pgmonitor_test

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestStandbyQueries_SurviveRecoveryConflict(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	t.Run("Observe", func(t *testing.T) {
		b.MustObserve(ctx)
		Check(t, "observe", duringConflict(t, ctx, a, b, func() error { return observe(ctx, b) }))
	})
	query := func(conn *pgconn.PgConn) func() error {
		return func() error {
			_, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(count(*)) FROM pg_stat_wal_receiver`, new(int))
			return err
		}
	}
	t.Run("QueryJSON", func(t *testing.T) {
		// PostgreSQL sometimes terminates the session as well. That case is WithSession's.
		for range 10 {
			conn := b.Session(ctx, "postgres")
			err := duringConflict(t, ctx, a, b, query(conn))
			if !conn.IsClosed() {
				Check(t, "query", err)
				return
			}
		}
		t.Error("every conflict terminated the session")
	})
	t.Run("a transaction gets the conflict", func(t *testing.T) {
		conn := b.Session(ctx, "postgres")
		Check(t, "begin", pgsession.Execute(ctx, conn, `BEGIN`))
		if err := duringConflict(t, ctx, a, b, query(conn)); pgsession.SQLState(err) != "40001" {
			t.Errorf("got %v", err)
		}
	})
}

func TestWithSession_RepeatsOnlyWhatIsSafe(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	// A conflict always terminates a session that is idle with a snapshot.
	conflict := func(_ *Node, conn *pgconn.PgConn) {
		writer := a.Session(ctx, "postgres")
		Check(t, "create", pgsession.Execute(ctx, writer, `CREATE TABLE IF NOT EXISTS removed (id int)`))
		Check(t, "snapshot", pgsession.Execute(ctx, conn, `BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1`))
		for _, sql := range []string{`INSERT INTO removed VALUES (1)`, `DELETE FROM removed`, `VACUUM removed`} {
			Check(t, sql, pgsession.Execute(ctx, writer, sql))
		}
		a.SQL(ctx, `SELECT pg_logical_emit_message(true, '', '')`)
	}
	terminate := func(n *Node, conn *pgconn.PgConn) {
		n.Value(ctx, fmt.Sprintf(`SELECT pg_terminate_backend(%d)`, conn.PID()))
	}
	for _, c := range []struct {
		name      string
		node      *Node
		interrupt func(*Node, *pgconn.PgConn)
		times     int
		unknown   bool
		attempts  int
	}{
		{name: "a conflict", node: b, interrupt: conflict, times: 1, attempts: 2},
		{name: "an unknown outcome", node: b, interrupt: conflict, times: 1, unknown: true, attempts: 1},
		{name: "every session is lost", node: b, interrupt: terminate, times: 100, attempts: 5},
		{name: "a primary", node: a, interrupt: terminate, times: 1, attempts: 1},
	} {
		attempts := 0
		err := c.node.Process.WithSession(ctx, func(conn *pgconn.PgConn) error {
			attempts++
			if attempts <= c.times {
				c.interrupt(c.node, conn)
				testenv.Until(t, "the session is terminated", func() bool { return syscall.Kill(int(conn.PID()), 0) != nil })
			}
			err := pgsession.Execute(ctx, conn, `SELECT 1`)
			if c.unknown {
				return errors.Join(postgres.ErrUnknownOutcome, err)
			}
			return err
		})
		if attempts != c.attempts || (err == nil) != (attempts > c.times) {
			t.Errorf("%s: %d attempts, want %d; error: %v", c.name, attempts, c.attempts, err)
		}
	}
}

func TestObserve_SurvivesTerminatedSessionOnStandby(t *testing.T) {
	ctx := Context(t)
	_, b := Pair(t, ctx)
	b.MustObserve(ctx)
	terminated := b.Value(ctx, `SELECT count(pg_terminate_backend(pid, 60000)) FROM pg_stat_activity
		WHERE query LIKE '%inRecovery%' AND pid <> pg_backend_pid()`)
	if terminated != "1" {
		t.Fatalf("terminated %s sessions", terminated)
	}
	Check(t, "observe", observe(ctx, b))
}

// observe repeats an observation that times out, as it may on a slow machine.
func observe(ctx context.Context, n *Node) error {
	for {
		_, err := n.Observe(ctx)
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
	}
}

// duringConflict runs a query of pg_stat_wal_receiver on the standby. A lock on that view blocks the
// query while the primary removes a row that the query's snapshot can see, so replay cancels it.
func duringConflict(t *testing.T, ctx context.Context, primary, standby *Node, query func() error) error {
	t.Helper()
	writer, locker := primary.Session(ctx, "postgres"), primary.Session(ctx, "postgres")
	run := func(conn *pgconn.PgConn, sql string) {
		t.Helper()
		Check(t, sql, pgsession.Execute(ctx, conn, sql))
	}
	flushWAL := func() { primary.SQL(ctx, `SELECT pg_logical_emit_message(true, '', '')`) }
	onStandby := func(condition string) func() bool {
		return func() bool { return standby.Value(ctx, `SELECT `+condition) == "t" }
	}
	const viewLock = `EXISTS (SELECT FROM pg_locks WHERE relation = 'pg_stat_wal_receiver'::regclass AND `

	run(writer, `CREATE TABLE IF NOT EXISTS removed (id int); INSERT INTO removed VALUES (1)`)
	run(writer, `BEGIN; DELETE FROM removed`)
	run(locker, `BEGIN; LOCK pg_stat_wal_receiver`)
	flushWAL()
	testenv.Until(t, "the lock is replayed", onStandby(viewLock+`mode = 'AccessExclusiveLock')`))
	result := make(chan error, 1)
	go func() { result <- query() }()
	testenv.Until(t, "the query waits", onStandby(viewLock+`NOT granted)`))

	run(writer, `COMMIT`)
	run(writer, `VACUUM (TRUNCATE false) removed`)
	run(locker, `COMMIT`)
	return MustReturn(t, ctx, result)
}
