package replication_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgproxy"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// application connects as an application does, and runs setup.
func application(ctx context.Context, n *Node, setup string) *pgconn.PgConn {
	n.T.Helper()
	r, err := pgproxy.New(pgproxy.Config{
		For: "applications", Gate: pgproxy.Always{},
		Accounts: []pgproxy.Account{{Database: postgres.Database, User: postgres.KineRole}}, Socket: n.SocketPath(),
		MaxConnections: 10, Committed: n.AwaitCommitted, Log: slog.New(slog.DiscardHandler),
	})
	Check(n.T, "relay", err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	Check(n.T, "relay", err)
	running, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.Run(running, []net.Listener{ln}) }()
	n.T.Cleanup(func() { cancel(); Check(n.T, "relay", <-done) })
	conn, err := pgconn.Connect(
		ctx,
		fmt.Sprintf("postgres://%s:%s@%s/%s?sslmode=disable", postgres.KineRole, TestSecrets.Kine, ln.Addr(),
			postgres.Database),
	)
	Check(n.T, "connect", err)
	Check(n.T, setup, pgsession.Execute(ctx, conn, setup))
	return conn
}

// If a statement is canceled, PostgreSQL stops waiting for the standby and reports success.
func TestAwaitCommitted_HoldsUnreplicatedCommits(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, func(c *postgres.Config) { c.Settings = map[string]string{"max_prepared_transactions": "5"} })
	a.SQL(ctx, `CREATE TABLE t (n int); GRANT ALL ON t TO kine; SET check_function_bodies = off;
		CREATE PROCEDURE p(i int) LANGUAGE plpgsql AS $$ BEGIN INSERT INTO t VALUES (i); COMMIT; END $$`)
	const impatient = `SET statement_timeout = '300ms'; `
	results := map[string]chan error{}
	var ready []func()
	for sql, setup := range map[string]string{
		`CALL p(1)`: impatient,
		`CALL p(2)`: impatient + `SET client_min_messages = error`,
		`DO $$ BEGIN INSERT INTO t VALUES (3); COMMIT; END $$`: impatient + `SET client_min_messages = error`,
		`COMMIT PREPARED 'x'`: `BEGIN; INSERT INTO t VALUES (4); PREPARE TRANSACTION 'x'; ` + impatient +
			`SET client_min_messages = error`,
		`INSERT INTO t VALUES (5)`: `SET application_name = 'canceled'`,
	} {
		conn, result := application(ctx, a, setup), make(chan error, 1)
		results[sql] = result
		ready = append(ready, func() { result <- pgsession.Execute(ctx, conn, sql) })
	}
	Check(t, "stop b", b.StopImmediate(ctx))
	for _, run := range ready {
		go run()
	}
	super := a.Session(ctx, postgres.Database)
	testenv.Until(t, "the insert's wait", func() bool {
		return Value(t, ctx, super,
			`SELECT count(*) FROM pg_stat_activity WHERE application_name = 'canceled' AND wait_event = 'SyncRep'`) == "1"
	})
	Check(
		t,
		"cancel",
		pgsession.Execute(ctx, super,
			`SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = 'canceled'`),
	)
	testenv.Until(t, "the end of all waits in PostgreSQL", func() bool {
		return Value(t, ctx, super, `SELECT count(*) FROM t`) == "5"
	})
	time.Sleep(300 * time.Millisecond) // any answer would have arrived by now
	for sql, result := range results {
		select {
		case err := <-result:
			t.Errorf("%s: answered without the standby: %v", sql, err)
		default:
		}
	}
	if t.Failed() {
		return
	}
	Check(t, "commits continue without b", a.ConnectSolo(ctx))
	for sql, result := range results {
		if err := MustReturn(t, ctx, result); err != nil {
			t.Errorf("%s: %v", sql, err)
		}
	}
}

// A session whose role was dropped can still write, and its usename is null.
func TestEndSessions_IncludesDroppedRoles(t *testing.T) {
	ctx := Context(t)
	app := postgres.Application{Database: "shop", User: "clerk", Connections: 1}
	a := NewNode(t, testenv.Port(t), 1,
		func(c *postgres.Config) { c.Applications = []postgres.Application{app} }).WithData(ctx)
	a.StartPrimary(ctx, 1)
	Check(t, "application", a.EnsureApplication(ctx, app, "long password"))
	shop := a.Session(ctx, "shop")
	Check(
		t,
		"table",
		pgsession.Execute(ctx, shop,
			`CREATE TABLE public.t (n int); GRANT INSERT ON public.t TO PUBLIC; GRANT USAGE ON SCHEMA public TO PUBLIC`),
	)
	clerk, err := pgsession.Connect(ctx, a.Config.SocketDir, a.Config.Port, "clerk", "long password", "shop", nil)
	Check(t, "connect", err)
	defer pgsession.CloseSession(clerk)
	Check(t, "drop",
		pgsession.Execute(ctx, shop, `ALTER DATABASE shop OWNER TO kineshim; DROP OWNED BY clerk; DROP ROLE clerk`))
	Check(t, "it writes", pgsession.Execute(ctx, clerk, `INSERT INTO public.t VALUES (1)`))
	Check(t, "end", a.EndSessions(ctx))
	if err := pgsession.Execute(ctx, clerk, `INSERT INTO public.t VALUES (2)`); err == nil {
		t.Error("it still writes")
	}
}
