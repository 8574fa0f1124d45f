package pgmonitor_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	. "kineshim/failover/postgres/pgfixture"
	"kineshim/failover/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestStandbyQueries_SurviveRecoveryConflict(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	t.Run("Observe", func(t *testing.T) {
		b.MustObserve(ctx)
		Check(t, "observe", duringConflict(t, ctx, a, b, func() error {
			_, err := b.Observe(ctx)
			for errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil { // on a slow machine
				_, err = b.Observe(ctx)
			}
			return err
		}))
	})
	query := func(conn *pgconn.PgConn) func() error {
		return func() error {
			_, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(count(*)) FROM pg_stat_wal_receiver`, new(int))
			return err
		}
	}
	t.Run("QueryJSON", func(t *testing.T) {
		Check(t, "query", duringConflict(t, ctx, a, b, query(b.Session(ctx, "postgres"))))
	})
	t.Run("a transaction gets the conflict", func(t *testing.T) {
		conn := b.Session(ctx, "postgres")
		Check(t, "begin", pgsession.Execute(ctx, conn, `BEGIN`))
		if err := duringConflict(t, ctx, a, b, query(conn)); pgsession.SQLState(err) != "40001" {
			t.Errorf("got %v", err)
		}
	})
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
