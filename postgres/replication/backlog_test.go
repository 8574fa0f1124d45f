package replication_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/walpace"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/replication"
	"kineshim/testkit/testenv"
)

// openWriter returns an application's session whose open transaction has written to table t.
func openWriter(ctx context.Context, primary *Node) *pgconn.PgConn {
	primary.SQL(ctx, `CREATE DATABASE shop`)
	conn := primary.Session(ctx, "shop")
	Check(primary.T, "create", pgsession.Execute(ctx, conn, `CREATE TABLE t (v text)`))
	Check(primary.T, "begin", pgsession.Execute(ctx, conn, `BEGIN; INSERT INTO t VALUES ('')`))
	return conn
}

func mustBacklog(ctx context.Context, n *Node) replication.Backlog {
	n.T.Helper()
	b, err := n.Backlog(ctx)
	Check(n.T, "backlog", err)
	return b
}

func TestBacklog_OnlyRunsAPreparedStatementWithoutLag(t *testing.T) {
	ctx := Context(t)
	a, _ := Pair(t, ctx)
	openWriter(ctx, a)

	const calls = 3
	for range calls {
		if got := mustBacklog(ctx, a); got != (replication.Backlog{}) {
			t.Errorf("Backlog() = %+v; want zero, without a search for the writer", got)
		}
	}

	Check(t, "count", a.Process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		got := Value(t, ctx, conn, `SELECT coalesce(sum(generic_plans), 0) FROM pg_prepared_statements`)
		if got != fmt.Sprint(calls) {
			t.Errorf("a cached plan ran %s times; want %d", got, calls)
		}
		return nil
	}))
}

func TestBacklog_FollowsAStalledStandby(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	writer := openWriter(ctx, a)
	mustBacklog(ctx, a) // the plan is cached before there is a lag

	thaw := FreezeProcess(t, b.Backend(ctx, "walreceiver"))
	const load = `INSERT INTO t SELECT repeat('x', 1000) FROM generate_series(1, 8000)`
	Check(t, "write", pgsession.Execute(ctx, writer, load))
	want := replication.Writer{PID: int(writer.PID()), Database: "shop", Command: "INSERT"}
	wantLag := func(when string, solo bool) {
		t.Helper()
		got := mustBacklog(ctx, a)
		namesWriter := got.Writer != nil && *got.Writer == want
		if got.Bytes <= walpace.MaxBacklog || got.Solo != solo || !namesWriter {
			t.Errorf("%s: Backlog() = %+v, %+v; want a lag, Solo %v, %+v", when, got, got.Writer, solo, want)
		}
	}
	wantLag("paired", false)

	// An error closes the kept session, and its prepared statement is gone with it.
	_ = a.Process.WithSession(ctx, func(*pgconn.PgConn) error { return context.Canceled })
	wantLag("in another session", false)

	// kineshim's own acknowledgments are up to date, which must not hide the standby's lag.
	Check(t, "connect solo", a.ConnectSolo(ctx))
	wantLag("solo", true)

	thaw()
	testenv.Until(t, "the standby has caught up", func() bool { return mustBacklog(ctx, a) == replication.Backlog{} })
}

func TestBacklog_HasAnOpenTransactionFlushed(t *testing.T) {
	ctx := Context(t)
	a, _ := Pair(t, ctx, WithSettings(map[string]string{"wal_writer_delay": "10s"}))
	writer := openWriter(ctx, a)

	const load = `INSERT INTO t SELECT repeat('x', 1000) FROM generate_series(1, 4000)`
	Check(t, "write", pgsession.Execute(ctx, writer, load))
	a.PaceWAL(ctx)

	if got := a.CommitBacklog(ctx); got > walpace.MaxBacklog {
		t.Errorf("the standby still lacks %d bytes after PaceWAL", got)
	}
}
