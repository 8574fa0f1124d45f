package appdump

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/config"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/scrub"
	pb "kineshim/proto"
	"kineshim/testkit/testenv"
)

func TestMain(m *testing.M) { Main(m) }

const password = "correct horse"

var (
	shop  = postgres.Application{Database: "shop", User: "clerk", Connections: 9}
	order = postgres.Application{Database: "order", User: "select", Connections: 9} // SQL keywords
)

func withApplications(c *postgres.Config) { c.Applications = []postgres.Application{shop, order} }

// sessions has the connections of login, by their PostgreSQL process, as the relay would.
var sessions sync.Map

func disconnect(pids []int) {
	for _, pid := range pids {
		if conn, ok := sessions.LoadAndDelete(pid); ok {
			conn.(net.Conn).Close()
		}
	}
}

func databases(n *Node, primary bool) Databases {
	return Databases{Postgres: n.Server, IsPrimary: func() bool { return primary }, Disconnect: disconnect,
		ReportLoad: func() func() { return func() {} },
		CheckSpace: func() error { return nil },
		Applications: func() (all []config.Application) {
			for _, a := range n.Config.Applications {
				all = append(all, config.Application{Name: a.Database, User: a.User, Connections: a.Connections})
			}
			return all
		}}
}

// login opens a session as the application, and runs statements in it.
func login(t *testing.T, ctx context.Context, n *Node, a postgres.Application, sql string) *pgconn.PgConn {
	t.Helper()
	conn, err := pgsession.Connect(ctx, n.Config.SocketDir, n.Config.Port, a.User, password, a.Database, nil)
	Check(t, "login", err)
	sessions.Store(int(conn.PID()), conn.Conn())
	t.Cleanup(func() { pgsession.CloseSession(conn) })
	Check(t, sql, pgsession.Execute(ctx, conn, sql))
	return conn
}

// primaryWithShop returns a primary whose table t has the number 1.
func primaryWithShop(t *testing.T, ctx context.Context) *Node {
	t.Helper()
	n := NewNode(t, testenv.Port(t), 1, withApplications).WithData(ctx)
	n.StartPrimary(ctx, 1)
	Check(t, "create", n.EnsureApplication(ctx, shop, password))
	login(t, ctx, n, shop, `CREATE TABLE t AS SELECT 1 AS n`)
	return n
}

func dump(t *testing.T, ctx context.Context, d Databases) []byte {
	t.Helper()
	var b bytes.Buffer
	Check(t, "dump", d.Dump(ctx, shop.Database, &b))
	return b.Bytes()
}

func restore(ctx context.Context, d Databases, name string, dump io.Reader) error {
	_, err := d.Restore(ctx, &pb.RestoreDatabaseRequest{Name: name}, dump)
	return err
}

func expectNoStaging(t *testing.T, ctx context.Context, n *Node) {
	t.Helper()
	if got := n.Value(ctx, `SELECT concat((SELECT max(datname) FROM pg_database WHERE datname LIKE '%-%'),
		(SELECT max(rolname) FROM pg_roles WHERE rolname LIKE '%-%'))`); got != "" {
		t.Errorf("left behind: %s", got)
	}
}

func TestDump_IgnoresDatabaseSettings(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	// The owner's role can't dump this table.
	owner := login(t, ctx, n, shop, `ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`)

	for _, setting := range []string{"role = clerk", "local_preload_libraries = missing"} {
		Check(t, setting, pgsession.Execute(ctx, owner, "ALTER DATABASE shop RESET ALL; ALTER DATABASE shop SET "+setting))
		if err := databases(n, true).Dump(ctx, shop.Database, io.Discard); err != nil {
			t.Errorf("with %s, Dump() = %v; want no error", setting, err)
		}
	}
}

func TestDump_RefusesLostRows(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	n.In(ctx, shop.Database, "CREATE INDEX i ON t (n)", "VACUUM t", "CHECKPOINT")
	n.ZeroPage(n.ValueIn(ctx, shop.Database, "SELECT pg_relation_filepath('i')"), 1)
	dump(t, ctx, databases(n, true)) // it needs no index
	n.ZeroPage(n.ValueIn(ctx, shop.Database, "SELECT pg_relation_filepath('t')"), 0)
	if err := databases(n, true).Dump(ctx, shop.Database, io.Discard); !errors.Is(err, scrub.ErrDamaged) {
		t.Errorf("got %v", err)
	}
}

func TestRestore_ReplacesEverything(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	login(t, ctx, n, shop, `CREATE EXTENSION citext; CREATE SCHEMA extra; GRANT USAGE ON SCHEMA extra TO clerk;
		CREATE TABLE extra.items (id serial PRIMARY KEY, name citext); INSERT INTO extra.items (name) VALUES ('Tea');
		ALTER TABLE extra.items ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
		CREATE POLICY everyone ON extra.items USING (true); SELECT lo_from_bytea(4711, 'large')`)
	saved := dump(t, ctx, d)

	verifier, err := postgres.SCRAMVerifier(password)
	Check(t, "verifier", err)
	Check(t, "create", n.EnsureApplication(ctx, order, verifier))
	n.SQL(ctx, `CREATE ROLE "`+postgres.Staging+`"`) // as after a crash
	empty, used, err := d.Inspect(ctx, order.Database)
	if Check(t, "inspect", err); used {
		t.Error("a new database has tables")
	}
	login(t, ctx, n, order, `CREATE TABLE later (); SELECT lo_create(4712); ALTER DATABASE "order" SET work_mem = '7MB'`)
	busy := login(t, ctx, n, order, `BEGIN; LOCK later`)
	Check(t, "restore for another user", restore(ctx, d, order.Database, bytes.NewReader(saved)))

	if id, used, err := d.Inspect(ctx, order.Database); id == empty || !used || err != nil {
		t.Errorf("after the restore: ID %s, tables %t, %v", id, used, err)
	}
	if pgsession.Execute(ctx, busy, `COMMIT`) == nil {
		t.Error("the application's session is still open")
	}
	conn := login(t, ctx, n, order, ``)
	for query, want := range map[string]string{
		`SELECT id FROM extra.items WHERE name = 'TEA'`:                                      "1",
		`SELECT nextval('extra.items_id_seq')`:                                               "2",
		`SELECT string_agg(encode(lo_get(oid), 'escape'), ',') FROM pg_largeobject_metadata`: "large",
		`SELECT to_regclass('later') IS NULL`:                                                "t",
		`SELECT tableowner FROM pg_tables WHERE tablename = 'items'`:                         order.User,
		`SHOW work_mem`: "7MB",
		`SELECT has_function_privilege('pg_cancel_backend(integer)', 'EXECUTE')`: "f",
		`SELECT has_database_privilege('clerk', 'order', 'CONNECT')`:             "f",
	} {
		if got := Value(t, ctx, conn, query); got != want {
			t.Errorf("%s: %s, want %s", query, got, want)
		}
	}
	expectNoStaging(t, ctx, n)
}

// onRead calls a function when it is read, and has no data.
type onRead func()

func (f onRead) Read([]byte) (int, error) { f(); return 0, io.EOF }

func TestRestore_FailureKeepsOldContent(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	// The statement is a placeholder for others of the same length.
	comment := strings.Repeat("x", 60)
	statement := "COMMENT ON TABLE public.t IS '" + comment + "';"
	session := login(t, ctx, n, shop, statement)
	saved := dump(t, ctx, d)
	Check(t, "update", pgsession.Execute(ctx, session, `UPDATE t SET n = 2`))
	running := func(sql string) io.Reader {
		return bytes.NewReader(bytes.Replace(saved, []byte(statement),
			[]byte(sql+strings.Repeat(" ", len(statement)-len(sql))), 1))
	}
	then := func(rest ...io.Reader) io.Reader {
		return io.MultiReader(bytes.NewReader(saved), io.MultiReader(rest...))
	}
	damaged := iotest.ErrReader(errors.New("damaged"))
	canceled, cancel := context.WithCancel(ctx)
	defer cancel()

	for _, c := range []struct {
		name string
		dump io.Reader
		want string
	}{
		{"truncated", bytes.NewReader(saved[:len(saved)-10]), "end of file"},
		{"error at the end", then(damaged), "damaged"},
		{"error after pg_restore has exited", then(bytes.NewReader(make([]byte, 1<<20)), damaged), "damaged"},
		{"superuser", running(`RESET ROLE; RESET SESSION AUTHORIZATION; ALTER ROLE clerk SUPERUSER`), "superuser"},
		{"psql command", running(`\! true`), "syntax error"},
		{"concurrent", then(bytes.NewReader(make([]byte, 1<<20)), onRead(func() {
			if err := restore(ctx, d, "shop", then()); err == nil || !strings.Contains(err.Error(), "another database") {
				t.Errorf("a second restore: %v", err)
			}
		}), damaged), "damaged"},
		{"canceled", then(onRead(cancel)), "canceled"},
	} {
		if err := restore(canceled, d, "shop", c.dump); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
		if got := Value(t, ctx, session, `SELECT n FROM t`); got != "2" {
			t.Fatalf("%s: the table has %s", c.name, got)
		}
		expectNoStaging(t, ctx, n)
	}
	if err := restore(ctx, d, postgres.Database, then()); err == nil || !strings.Contains(err.Error(), "not configured") {
		t.Errorf("Kubernetes' database: %v", err)
	}
}

type writerFunc func() error

func (f writerFunc) Write(p []byte) (int, error) { return len(p), f() }

// dumpNiceness returns the niceness of the pg_dump that connects to the node.
func dumpNiceness(t *testing.T, n *Node) int {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	Check(t, "list processes", err)
	for _, f := range files {
		args, _ := os.ReadFile(f) // it may have exited
		if bytes.Contains(args, []byte("/pg_dump\x00")) && bytes.Contains(args, []byte(n.Root)) {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(f)))
			Check(t, "PID", err)
			priority, err := syscall.Getpriority(syscall.PRIO_PROCESS, pid)
			Check(t, "priority", err)
			return 20 - priority
		}
	}
	t.Fatal("pg_dump is not running")
	return 0
}

func TestDatabases_OnAPair(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, withApplications)
	primary, standby := databases(a, true), databases(b, false)
	Check(t, "create", a.EnsureApplication(ctx, shop, password))
	login(t, ctx, a, shop, `CREATE TABLE t AS SELECT repeat('x', 1000) FROM generate_series(1, 1000)`) // exceeds a pipe
	saved := dump(t, ctx, primary)
	login(t, ctx, a, shop, `DROP TABLE t`)

	if err := databases(b, true).Dump(ctx, "shop", io.Discard); err == nil {
		t.Error("dumped the standby's own database")
	}
	if err := restore(ctx, standby, "shop", bytes.NewReader(saved)); !errors.Is(err, postgres.ErrNotPrimary) {
		t.Errorf("restore on the standby: %v", err)
	}

	// The second call of IsPrimary directly precedes the exchange.
	sender, calls, loaded, resume := a.Backend(ctx, "walsender"), 0, make(chan error, 2), make(chan struct{})
	paused := primary
	paused.IsPrimary = func() bool {
		if calls++; calls == 2 {
			loaded <- nil
			<-resume
		}
		return true
	}
	go func() { loaded <- restore(ctx, paused, "shop", bytes.NewReader(saved)) }()
	Check(t, "load", MustReturn(t, ctx, loaded))
	thaw := FreezeProcess(t, sender)
	close(resume)
	a.AwaitWaitingCommit(ctx)
	if got := a.Value(ctx, `SELECT string_agg(query, ',') FROM pg_stat_activity WHERE wait_event = 'SyncRep'`); got !=
		"COMMIT" {
		t.Errorf("%q waits for the standby, not the exchange", got)
	}
	thaw()
	Check(t, "restore", MustReturn(t, ctx, loaded))

	full := errors.New("full")
	if err := primary.Dump(ctx, "shop", writerFunc(func() error {
		if got := dumpNiceness(t, a); got != 19 {
			t.Errorf("pg_dump has niceness %d", got)
		}
		return full
	})); !errors.Is(err, full) {
		t.Errorf("dump to a full disk: %v", err)
	}

	// pg_dump is blocked in the first table, and has yet to request the second.
	login(t, ctx, a, shop, `CREATE TABLE u AS TABLE t`)
	if err := primary.Dump(ctx, "shop", writerFunc(func() error {
		Check(t, "stop the primary", a.StopImmediate(ctx))
		return nil
	})); err == nil {
		t.Error("a dump succeeded although the primary stopped")
	}
	b.MakePrimary(ctx, 2)
	if got := Value(t, ctx, login(t, ctx, b, shop, ``), `SELECT count(*) FROM t`); got != "1000" {
		t.Errorf("the new primary has %s rows", got)
	}
}

func TestRestore_KeepsTheDumpsLocale(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1, withApplications).WithData(ctx)
	n.StartPrimary(ctx, 1)
	d, old := databases(n, true), shop
	old.Locale = postgres.Locale{Collate: "C", Ctype: "C"}
	Check(t, "create as version 0.3.0 does", n.EnsureApplication(ctx, old, password))
	Check(t, "create", n.EnsureApplication(ctx, order, password))
	const letters = `SELECT lower('ÉCOLE') || (SELECT min(x) FROM unnest('{a,B}'::text[]) x)`
	var modern bytes.Buffer
	Check(t, "dump", d.Dump(ctx, order.Database, &modern))
	for _, step := range []struct {
		dump []byte
		want string
	}{{nil, "écoleB"}, {dump(t, ctx, d), "ÉcoleB"}, {modern.Bytes(), "écoleB"}} {
		if step.dump != nil {
			Check(t, "restore", restore(ctx, d, order.Database, bytes.NewReader(step.dump)))
		}
		if got := Value(t, ctx, login(t, ctx, n, order, ``), letters); got != step.want {
			t.Errorf("got %s, want %s", got, step.want)
		}
	}
}

// The index's function needs a search path, which a restore doesn't have.
const unrestorableIndex = `CREATE FUNCTION twice(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 2 * $1';
	CREATE FUNCTION plain(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT twice($1)';
	ALTER FUNCTION plain SET search_path = public; CREATE INDEX broken ON t (plain(n)); ALTER TABLE t ADD PRIMARY KEY (n);
	ALTER FUNCTION plain RESET search_path`

func TestRestore_SkipsOnlyWhatHoldsNoRows(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	login(t, ctx, n, shop, unrestorableIndex)
	saved := dump(t, ctx, d)
	session := login(t, ctx, n, shop, `CREATE TABLE later ()`)
	request := &pb.RestoreDatabaseRequest{Name: "shop", SchemaOnly: true}
	r, err := d.Try(ctx, request, bytes.NewReader(saved))
	if err != nil || len(r.Skipped) != 1 || !strings.Contains(r.Skipped[0], "CREATE INDEX broken") || r.Failure != "" {
		t.Fatalf("the schema: %v, %v", r, err)
	}
	truncated := saved[:len(saved)-10]
	if r, err := d.Try(ctx, &pb.RestoreDatabaseRequest{Name: "shop"}, bytes.NewReader(truncated)); r.GetFailure() == "" {
		t.Errorf("missing rows: %v, %v", r, err)
	}
	if err := restore(ctx, d, "shop", bytes.NewReader(saved)); !strings.Contains(fmt.Sprint(err), "--allow-partial") {
		t.Errorf("over a database with tables: %v", err)
	}
	Check(t, "nothing has changed", pgsession.Execute(ctx, session, `TABLE later`))
	expectNoStaging(t, ctx, n)
	request.AllowPartial = true
	if r, err = d.Restore(ctx, request, bytes.NewReader(saved)); err != nil || len(r.Skipped) != 1 {
		t.Fatalf("with the flag: %v, %v", r, err)
	}
	if got := Value(t, ctx, login(t, ctx, n, shop, ``), `SELECT concat(n, 't_pkey'::regclass) FROM t`); got != "1t_pkey" {
		t.Errorf("the row and the other index: %s", got)
	}
}

func TestDescribe_NoticesChangesAndCarriesSettings(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	describe := func() *pb.DatabaseDescription {
		description, err := d.Describe(ctx, "shop")
		Check(t, "describe", err)
		return description
	}
	for _, sql := range []string{
		`UPDATE t SET n = 2`, `TRUNCATE t`, `ALTER DATABASE shop SET search_path = "my schema", public`,
		`ALTER ROLE clerk SET timezone = 'Asia/Tokyo'`, `ALTER ROLE clerk IN DATABASE shop SET work_mem = '7MB'`,
	} {
		before := describe().Version
		pgsession.CloseSession(login(t, ctx, n, shop, sql)) // which flushes its statistics
		testenv.Until(t, "another version after "+sql, func() bool { return describe().Version != before })
	}
	request, saved := &pb.RestoreDatabaseRequest{Name: "shop", Settings: describe().Settings}, dump(t, ctx, d)
	login(t, ctx, n, shop, `ALTER DATABASE shop RESET search_path; ALTER ROLE clerk SET timezone = 'UTC';
		ALTER ROLE clerk IN DATABASE shop RESET work_mem; ALTER DATABASE shop SET extra_float_digits = 2`)

	Check(t, "hold", d.HoldBackups(ctx, "shop", true))
	if err := d.Dump(ctx, "shop", io.Discard); err == nil || !strings.Contains(err.Error(), "has not restored") {
		t.Errorf("a dump before the restore: %v", err)
	}
	_, err := d.Restore(ctx, request, bytes.NewReader(saved))
	Check(t, "restore", err)
	dump(t, ctx, d)
	if got := Value(t, ctx, login(t, ctx, n, shop, ``), `SELECT concat_ws('|', current_setting('search_path'),
		current_setting('timezone'), current_setting('work_mem'), current_setting('extra_float_digits'))`); got !=
		`"my schema", public|Asia/Tokyo|7MB|2` {
		t.Errorf("the settings are %s", got)
	}
}
