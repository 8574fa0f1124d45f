package admin_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestEnsureApplication_AcceptsKeywordNames(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPrimary(ctx, 1)
	for _, name := range []string{"order", "binary"} {
		app := postgres.Application{Database: name, User: name, Connections: 1}
		Check(t, name, a.EnsureApplication(ctx, app, "long password"))
		Check(t, name+" again", a.EnsureApplication(ctx, app, "long password"))
	}
}

func TestEnsureApplication_GivesUpOnApplicationsLock(t *testing.T) {
	ctx := Context(t)
	shop := postgres.Application{Database: "shop", User: "shop", Connections: 1}
	a := NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) {
		c.Applications = []postgres.Application{shop}
	}).WithData(ctx)
	a.StartPrimary(ctx, 1)
	Check(t, "ensure", a.EnsureApplication(ctx, shop, "long password"))
	conn, err := pgsession.Connect(ctx, a.Config.SocketDir, a.Config.Port, "shop", "long password", "shop", nil)
	Check(t, "connect", err)
	defer pgsession.CloseSession(conn)
	Check(t, "lock the role", pgsession.Execute(ctx, conn, `BEGIN; ALTER ROLE shop PASSWORD 'another password'`))

	if err := a.EnsureApplication(ctx, shop, "long password"); pgsession.SQLState(err) != pgsession.LockNotAvailable {
		t.Errorf("EnsureApplication() = %v, want a lock timeout", err)
	}
}

func TestEnsureApplication_LimitsAccessAndChangesPassword(t *testing.T) {
	ctx := Context(t)
	shop := postgres.Application{Database: "shop", User: "clerk", Connections: 2}
	a := NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) {
		c.Applications = []postgres.Application{shop, {Database: "other", User: "other", Connections: 1}}
	}).WithData(ctx)
	a.StartPrimary(ctx, 1)
	const first, second = "correct horse", "battery's \"staple\""
	Check(t, "ensure", a.EnsureApplication(ctx, shop, first))
	Check(t, "ensure the other",
		a.EnsureApplication(ctx, postgres.Application{Database: "other", User: "other", Connections: 1}, first))
	login := func(user, password, database string) (*pgconn.PgConn, error) {
		return pgsession.Connect(ctx, a.Config.SocketDir, a.Config.Port, user, password, database, nil)
	}
	conn, err := login("clerk", first, "shop")
	Check(t, "connect", err)
	defer pgsession.CloseSession(conn)
	Check(t, "use", pgsession.Execute(ctx, conn, `CREATE TABLE public.t (n int); INSERT INTO public.t VALUES (1)`))
	for _, settings := range [][2]string{
		{"synchronous_commit", "on"}, {"synchronous_standby_names", postgres.SynchronousStandbyNames},
		{"client_connection_check_interval", "100ms"},
	} {
		if got := Value(t, ctx, conn, "SHOW "+settings[0]); got != settings[1] {
			t.Errorf("%s is %s", settings[0], got)
		}
	}
	for _, forbidden := range []string{
		`SELECT pg_catalog.pg_cancel_backend(pg_backend_pid())`, `SELECT pg_catalog.pg_terminate_backend(pg_backend_pid())`,
		`SET synchronous_standby_names = ''`, `CREATE ROLE x`, `CREATE DATABASE x`, `ALTER ROLE clerk CONNECTION LIMIT -1`,
		`SELECT rolpassword FROM pg_authid`, `COPY public.t TO PROGRAM 'true'`, `SELECT pg_read_file('/etc/passwd')`,
		`SELECT pg_promote()`, `SET ROLE kine`,
	} {
		if err := pgsession.Execute(ctx, conn, forbidden); pgsession.SQLState(err) != "42501" &&
			pgsession.SQLState(err) != "55P02" {
			t.Errorf("%s: %v", forbidden, err)
		}
	}
	for _, c := range [][3]string{
		{"clerk", first, postgres.Database}, {"clerk", first, "postgres"}, {"clerk", first, "other"},
		{"other", first, "shop"}, {"clerk", "wrong password", "shop"},
	} {
		if conn, err := login(c[0], c[1], c[2]); err == nil {
			pgsession.CloseSession(conn)
			t.Errorf("%s can connect to %s", c[0], c[2])
		}
	}
	two, err := login("clerk", first, "shop")
	Check(t, "a second session", err)
	defer pgsession.CloseSession(two)
	if conn, err := login("clerk", first, "shop"); pgsession.SQLState(err) != "53300" {
		if err == nil {
			pgsession.CloseSession(conn)
		}
		t.Errorf("a third session: %v", err)
	}
	shop.Connections = 5
	Check(t, "ensure again", a.EnsureApplication(ctx, shop, second))
	if conn, err := login("clerk", first, "shop"); err == nil {
		pgsession.CloseSession(conn)
		t.Error("the old password is still accepted")
	}
	three, err := login("clerk", second, "shop")
	Check(t, "the new password", err)
	defer pgsession.CloseSession(three)
	if got := Value(t, ctx, three, `SELECT count(*) FROM public.t`); got != "1" {
		t.Errorf("its table has %s rows", got)
	}
	verifier, err := postgres.SCRAMVerifier("third password")
	Check(t, "verifier", err)
	Check(t, "ensure with a verifier", a.EnsureApplication(ctx, shop, verifier))
	four, err := login("clerk", "third password", "shop")
	Check(t, "the verifier's password", err)
	pgsession.CloseSession(four)
	log, err := os.ReadFile(filepath.Join(a.Root, "postgres.log"))
	Check(t, "read the log", err)
	if strings.Contains(string(log), "SCRAM-SHA-256$") {
		t.Error("a verifier is in the log")
	}
	if err := a.EnsureApplication(ctx, shop, "pässword"); err == nil || !strings.Contains(err.Error(), "printable ASCII") {
		t.Error(err)
	}
}

// Sessions exit when their client disconnects, so that they don't use up connections. But a commit
// that waits for the standby keeps waiting, since it would otherwise become visible without having
// been replicated.
func TestSession_ExitsAfterDisconnectUnlessCommitWaits(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPlain(ctx, "synchronous_standby_names=nobody")
	a.SQL(ctx, `SET synchronous_commit = local; CREATE TABLE t (n int)`)
	gone := func(statement string) int {
		t.Helper()
		conn := a.Session(ctx, postgres.Database)
		Check(t, "set", pgsession.Execute(ctx, conn, `SET client_connection_check_interval = '50ms'`))
		go func() { _ = pgsession.Execute(ctx, conn, statement) }() // ends with the connection
		watch := a.Session(ctx, postgres.Database)
		testenv.Until(t, "the statement runs", func() bool {
			return Value(t, ctx, watch,
				fmt.Sprintf(`SELECT count(*) FROM pg_stat_activity WHERE pid = %d AND wait_event IN ('SyncRep', 'PgSleep')`,
					conn.PID())) == "1"
		})
		Check(t, "close", conn.Conn().Close())
		return int(conn.PID())
	}
	waiting, sleeping := gone(`INSERT INTO t VALUES (1)`), gone(`SELECT pg_sleep(3600)`)
	state := func(pid int) string {
		return a.Value(ctx,
			fmt.Sprintf(`SELECT coalesce(string_agg(wait_event, ''), 'ended') FROM pg_stat_activity WHERE pid = %d`, pid))
	}
	testenv.Until(t, "the sleeping one ends", func() bool { return state(sleeping) == "ended" })
	for range 10 { // the interval at which clients are checked, ten times
		time.Sleep(50 * time.Millisecond)
		if s, rows := state(waiting), a.Value(ctx, `SELECT count(*) FROM t`); s != "SyncRep" || rows != "0" {
			t.Fatalf("the session whose commit waits: %s; %s rows are visible", s, rows)
		}
	}
}

func TestEnsureApplication_RequiresPrimary(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	if err := a.EnsureApplication(ctx, postgres.Application{
		Database: "shop", User: "clerk", Connections: 1,
	}, "some password"); !errors.Is(err, postgres.ErrNotPrimary) {
		t.Error(err)
	}
}

// Two applications swap their users, and one has its tables in a schema with its user's name.
func TestEnsureApplication_GivesTablesToANewUser(t *testing.T) {
	ctx := Context(t)
	app := func(database, user string) postgres.Application {
		return postgres.Application{Database: database, User: user, Connections: 2}
	}
	before := []postgres.Application{app("shop", "one"), app("wiki", "two")}
	after := []postgres.Application{app("shop", "two"), app("wiki", "one")}
	admitAll := func(c *postgres.Config) { c.Applications = append(before, after...) }
	a := NewNode(t, testenv.Port(t), 1, admitAll).WithData(ctx)
	a.StartPrimary(ctx, 1)
	use := func(all []postgres.Application, statements ...string) {
		for _, app := range all {
			Check(t, "ensure", a.EnsureApplication(ctx, app, "long password"))
		}
		for i, app := range all {
			conn, err := pgsession.Connect(ctx, a.Config.SocketDir, a.Config.Port, app.User, "long password", app.Database, nil)
			Check(t, "connect", err)
			Check(t, statements[i], pgsession.Execute(ctx, conn, statements[i]))
			pgsession.CloseSession(conn)
		}
	}
	const create = `CREATE TABLE item (id serial, name text); INSERT INTO item (name) VALUES ('tea')`
	use(before, `CREATE SCHEMA one; `+create, create)
	const change = `INSERT INTO item (name) VALUES ('jam'); ALTER TABLE item ADD price int; CREATE TABLE basket ()`
	use(after, change, change)
}
