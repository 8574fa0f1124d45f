package databases

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/databases/applications"
	"kineshim/internal/config"
	"kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	pb "kineshim/proto"
)

// copyFixture has the databases shop, of the user clerk, and wiki. The dump of shop has 20,000 rows, of
// which the database has since lost all but one.
type copyFixture struct {
	*fixture
	passwords      map[string]string
	dump, settings []byte
	// live is the application's session. Its open transaction locks the table.
	live *pgconn.PgConn
}

var withoutCopy = state{entries: "shop wiki", databases: "shop wiki", users: "clerk wiki"}

func newCopyFixture(t *testing.T) *copyFixture {
	f := &copyFixture{fixture: newFixture(t)}
	f.Data.CheckSpareSpace = func() error { return nil }
	f.passwords = map[string]string{
		"clerk": f.create(&pb.CreateDatabaseRequest{Name: "shop", User: "clerk"}),
		"wiki":  f.create(&pb.CreateDatabaseRequest{Name: "wiki"}),
	}
	f.live = f.mustLogin("clerk", "shop")
	f.run(`CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 20000);
		ALTER DATABASE shop SET work_mem = '7MB'; ALTER ROLE clerk SET lock_timeout = '7s'`)

	var dump bytes.Buffer
	pgfixture.Check(t, "dump", f.Data.Dump(f.ctx, "shop", &dump))
	description, err := f.Data.Describe(f.ctx, "shop")
	pgfixture.Check(t, "describe", err)
	f.dump, f.settings = dump.Bytes(), description.Settings

	f.run(`DELETE FROM t WHERE n > 1; ALTER DATABASE shop SET work_mem = '8MB'; ALTER ROLE clerk SET lock_timeout = '8s'`)
	f.run(`BEGIN; LOCK t`)
	return f
}

func (f *copyFixture) run(sql string) {
	f.t.Helper()
	pgfixture.Check(f.t, sql, pgsession.Execute(f.ctx, f.live, sql))
}

func (f *copyFixture) login(user, database string) (*pgconn.PgConn, error) {
	configured := applications.AllPostgres(f.Data.Applications())
	pgfixture.Check(f.t, "admit the users", f.pg.Reconfigure(f.ctx, f.pg.Config.Settings, configured))
	conn, err := pgsession.Connect(f.ctx, f.pg.Config.SocketDir, f.pg.Config.Port, user, f.passwords[user], database, nil)
	if err == nil {
		f.t.Cleanup(func() { pgsession.CloseSession(conn) })
	}
	return conn, err
}

func (f *copyFixture) mustLogin(user, database string) *pgconn.PgConn {
	f.t.Helper()
	conn, err := f.login(user, database)
	pgfixture.Check(f.t, "log in to "+database, err)
	return conn
}

func (f *copyFixture) copyAs(ctx context.Context, name string, dump io.Reader) error {
	_, err := f.restoreCopy(ctx, &pb.RestoreDatabaseRequest{Name: "shop", Copy: name, Settings: f.settings}, dump)
	return err
}

// expectContent checks the number of rows, and the settings for the database and for the user.
func (f *copyFixture) expectContent(database, want string) {
	f.t.Helper()
	conn := f.mustLogin("clerk", database)
	defer pgsession.CloseSession(conn)
	const query = `SELECT concat_ws(' ', count(*), current_setting('work_mem'), current_setting('lock_timeout')) FROM t`
	if got := pgfixture.Value(f.t, f.ctx, conn, query); got != want {
		f.t.Errorf("%s has %q, want %q", database, got, want)
	}
}

func (f *copyFixture) expectOriginalUntouched() {
	f.t.Helper()
	f.run(`COMMIT`)
	f.expectContent("shop", "1 8MB 8s")
}

// atEOF calls f when the reader before it has been read.
type atEOF func()

func (f atEOF) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestRestoreCopy_SharesOnlyTheLogin(t *testing.T) {
	f := newCopyFixture(t)
	pgfixture.Check(t, "copy", f.copyAs(f.ctx, "order", bytes.NewReader(f.dump))) // an SQL keyword
	f.expectContent("order", "20000 7MB 8s")
	if _, err := f.login("wiki", "order"); err == nil {
		t.Error("another application can connect to the copy")
	}
	if d, err := f.find(f.ctx, "order"); err != nil || d.CopyOf != "shop" || d.User != "clerk" || !d.Exists {
		t.Errorf("find() = %v, %v; want a copy of shop", d, err)
	}
	if form := applications.NewForm(config.Node{Applications: config.Applications{
		AcceptPlainText: true, Databases: f.Data.Applications(),
	}}); form == "" {
		t.Error("a server with 0.7.0 would be sent the copy")
	}

	_, err := f.Create(f.ctx, &pb.CreateDatabaseRequest{Name: "order"})
	expectError(t, err, "is a copy of shop")
	expectError(t, f.drop("shop"), "drop order first")
	pgfixture.Check(t, "drop", f.drop("order"))
	f.expect("after the drop", withoutCopy)
	f.expectOriginalUntouched()
}

func TestRestoreCopy_RefusesNames(t *testing.T) {
	f := newCopyFixture(t)
	f.pg.In(f.ctx, "postgres", `CREATE ROLE stranger`, `CREATE DATABASE unlisted`)
	pgfixture.Check(t, "copy", f.copyAs(f.ctx, "old", bytes.NewReader(f.dump)))
	f.current.Applications.Databases = append(f.current.Applications.Databases,
		config.Application{Name: "pending", User: "newcomer", Copies: []string{"unloaded"}})

	for why, names := range map[string][]string{
		"already has the name": {"shop", "wiki", "clerk", "old", "stranger", "unlisted", "pending", "newcomer", "unloaded"},
		"reserved":             {"kubernetes", "postgres", "kineshim-staging", "all", "pg_x"},
		"not a valid name":     {"", "Old", `a"b`, "a'b", "a b", string(bytes.Repeat([]byte("a"), 64))},
	} {
		for _, name := range names {
			expectError(t, f.copyAs(f.ctx, name, atEOF(func() { t.Errorf("the dump was read for %q", name) })), why)
		}
	}

	for i := range config.MaxCopies - 1 {
		shop := &f.current.Applications.Databases[0]
		shop.Copies = append(shop.Copies, fmt.Sprint("old", i))
	}
	expectError(t, f.copyAs(f.ctx, "another", bytes.NewReader(f.dump)), "the limit")
	f.expectOriginalUntouched()
}

func TestRestoreCopy_FailureLeavesNothingAndCanBeRepeated(t *testing.T) {
	f := newCopyFixture(t)
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))

	// Each function starts a fault, and returns the rest of the dump.
	for name, fail := range map[string]func(cancel func(), rest io.Reader) io.Reader{
		"truncated":   func(func(), io.Reader) io.Reader { return atEOF(func() {}) },
		"unreadable":  func(func(), io.Reader) io.Reader { return iotest.ErrReader(errors.New("connection reset")) },
		"interrupted": func(cancel func(), rest io.Reader) io.Reader { return io.MultiReader(atEOF(cancel), rest) },
		"demoted": func(_ func(), rest io.Reader) io.Reader {
			return io.MultiReader(atEOF(func() { f.standby = true }), rest)
		},
		"older standby": func(_ func(), rest io.Reader) io.Reader {
			f.refusal = errors.New("upgrade it first")
			return rest
		},
		"major upgrade": func(_ func(), rest io.Reader) io.Reader {
			f.upgrading = true
			return rest
		},
		"low disk": func(_ func(), rest io.Reader) io.Reader {
			f.Data.CheckSpareSpace = func() error { return errors.New("disk space is low") }
			return rest
		},
	} {
		ctx, cancel := context.WithCancel(f.ctx)
		at := random.IntN(len(f.dump) - 100) // the last bytes are only an end marker
		dump := io.MultiReader(bytes.NewReader(f.dump[:at]), fail(cancel, bytes.NewReader(f.dump[at:])))
		if err := f.copyAs(ctx, "old", dump); err == nil {
			t.Fatalf("%s at byte %d: no error", name, at)
		}
		cancel()

		f.faults, f.Data.CheckSpareSpace = faults{}, func() error { return nil }
		f.expect(name, withoutCopy)
		if d, err := f.find(f.ctx, "old"); d != nil || err != nil {
			t.Fatalf("%s: find() = %v, %v; want nothing", name, d, err)
		}
	}

	// This leaves what a crash between the settings and the rename would.
	f.reloadFails = true
	expectError(t, f.copyAs(f.ctx, "old", bytes.NewReader(f.dump)), "run this again")
	f.reloadFails = false
	f.apply(f.ctx)
	if d, err := f.find(f.ctx, "old"); err != nil || d.GetCopyOf() != "shop" || d.Exists {
		t.Errorf("find() = %v, %v; want a copy without a database", d, err)
	}

	pgfixture.Check(t, "repeat", f.copyAs(f.ctx, "old", bytes.NewReader(f.dump)))
	f.expectContent("old", "20000 7MB 8s")
	f.expectOriginalUntouched()
}

func TestRestoreCopy_LeavesANameThatIsTakenMeanwhile(t *testing.T) {
	f := newCopyFixture(t)
	create := atEOF(func() { f.create(&pb.CreateDatabaseRequest{Name: "old"}) })
	expectError(t, f.copyAs(f.ctx, "old", io.MultiReader(bytes.NewReader(f.dump), create)), "already has the name")
	f.expect("afterwards", state{entries: "shop wiki old", databases: "old shop wiki", users: "clerk old wiki"})
}
