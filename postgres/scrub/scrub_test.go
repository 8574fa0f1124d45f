package scrub_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"testing"
	"time"

	"kineshim/internal/damage"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
)

const page = 8 << 10

var shop = postgres.Application{Database: "shop", User: "clerk", Connections: 1}

// tables has a small table and one that is read in several steps. Autovacuum could overwrite damage.
const tables = `
	CREATE TABLE small (id int PRIMARY KEY, v text) WITH (autovacuum_enabled = off, toast.autovacuum_enabled = off);
	ALTER TABLE small ALTER v SET STORAGE external;
	INSERT INTO small SELECT n, CASE WHEN n < 4 THEN repeat('x', 20000) END FROM generate_series(1, 2000) n;
	CREATE TABLE large (id serial PRIMARY KEY, name text, filler text) WITH (autovacuum_enabled = off);
	INSERT INTO large (name, filler) SELECT nullif(n % 700, 5) || '''', repeat('x', 200) FROM generate_series(1, 6000) n;
	CREATE INDEX ON large (name, id);
	CREATE INDEX ON large (id) WHERE name = 'rare';
	CREATE INDEX large_hash ON large USING hash (id);
	CREATE UNLOGGED TABLE scratch AS SELECT 1 AS n`

// filledPair returns a pair that has the tables in our database and in an application's.
func filledPair(t *testing.T, ctx context.Context) (a, b *Node) {
	a, b = Pair(t, ctx, func(c *postgres.Config) { c.Applications = []postgres.Application{shop} })
	Check(t, "application", a.EnsureApplication(ctx, shop, "long password"))
	for database, role := range map[string]string{postgres.Database: postgres.KineRole, shop.Database: shop.User} {
		conn := a.Session(ctx, database)
		for _, sql := range []string{"SET ROLE " + role, tables, "RESET ROLE", "VACUUM FREEZE"} {
			Check(t, sql, pgsession.Execute(ctx, conn, sql))
		}
		pgsession.CloseSession(conn)
	}
	flush(t, ctx, a, b)
	return a, b
}

// flush makes both nodes write all pages.
func flush(t *testing.T, ctx context.Context, a, b *Node) {
	a.SQL(ctx, `CHECKPOINT`)
	b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)
	b.SQL(ctx, `CHECKPOINT`)
}

// A fault returns the damaged content of a file; nil deletes it.
type fault func(content []byte) []byte

func overwrite(at, n int, with byte) fault {
	return func(b []byte) []byte { copy(b[at:], bytes.Repeat([]byte{with}, n)); return b }
}

func flip(at int) fault { return func(b []byte) []byte { b[at] ^= 1; return b } }

func truncate(n int) fault { return func(b []byte) []byte { return b[:n] } }

func remove([]byte) []byte { return nil }

// inject damages a file, and returns a function that repairs it.
func inject(t *testing.T, n *Node, file string, f fault) (repair func()) {
	path := filepath.Join(n.Config.DataDir, file)
	intact, err := os.ReadFile(path)
	Check(t, "read", err)
	damaged := f(bytes.Clone(intact))
	if damaged == nil {
		away := filepath.Join(n.Root, "away")
		Check(t, "remove", os.Rename(path, away))
		return func() { Check(t, "repair", os.Rename(away, path)) }
	}
	Check(t, "damage", os.WriteFile(path, damaged, 0o600))
	return func() { Check(t, "repair", os.WriteFile(path, intact, 0o600)) }
}

func fileOf(t *testing.T, ctx context.Context, n *Node, database, expression string) string {
	conn := n.Session(ctx, database)
	defer pgsession.CloseSession(conn)
	return Value(t, ctx, conn, "SELECT "+expression)
}

func table(name string) string { return "pg_relation_filepath('" + name + "')" }

func beside(name string) string { return "replace(" + table("pg_class") + ", '1259', '" + name + "')" }

const toast = `(SELECT pg_relation_filepath(reltoastrelid) FROM pg_class WHERE relname = 'small')`

// expect scrubs everything, and returns the findings.
func expect(t *testing.T, ctx context.Context, n *Node, want damage.Scope) damage.Verdict {
	t.Helper()
	began := time.Now()
	r := n.Scrub(ctx, damage.Request{})
	t.Logf("%+v after %v", r, time.Since(began))
	if got := r.Found.Scope(); got != want || want == damage.None && !reflect.DeepEqual(r, damage.Report{}) {
		t.Errorf("scope %q, want %q: %+v", got, want, r)
	}
	return r.Found
}

// recheck repeats the checks behind some findings, and expects so many to be withdrawn.
func recheck(t *testing.T, ctx context.Context, n *Node, known damage.Verdict, withdrawn int) {
	t.Helper()
	r := n.Scrub(ctx, damage.Request{Covers: damage.KnownFindings, Known: known})
	if len(r.Withdrawn) != withdrawn || len(r.Found.Without(known...)) > 0 {
		t.Errorf("want %d of %v withdrawn, and nothing new: %+v", withdrawn, known, r)
	}
}

// The servers keep running, so shared_buffers hides most of this damage from SQL.
func TestScrub_FindsDamageWhileRunning(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	expect(t, ctx, a, damage.None)
	flush(t, ctx, a, b)
	expect(t, ctx, b, damage.None)
	for i, c := range []struct {
		name, database, file string
		fault                fault
	}{
		{"flipped heap", postgres.Database, table("large"), flip(3*page + 4000)},
		{"flipped hash index", shop.Database, table("large_hash"), flip(page + 8000)},
		{"zeroed sector in TOAST", postgres.Database, toast, overwrite(page, 512, 0)},
		{"zeroed sector in a catalog", shop.Database, table("pg_proc"), overwrite(page, 512, 0)},
		{"garbage in an index", postgres.Database, table("large_pkey"), overwrite(2*page, page, 0xa5)},
		{"zeroed heap page", postgres.Database, table("large"), overwrite(5*page, page, 0)},
		{"zeroed page of an application", shop.Database, table("small"), overwrite(page, page, 0)},
		{"truncated heap", shop.Database, table("small"), truncate(2 * page)},
		{"deleted index", postgres.Database, table("small_pkey"), remove},
		{"flipped shared catalog", postgres.Database, table("pg_tablespace"), flip(8100)},
		{"flipped relation map", shop.Database, beside("pg_filenode.map"), flip(20)},
		{"flipped PG_VERSION", postgres.Database, beside("PG_VERSION"), flip(1)},
		{"zeroed history", postgres.Database, `'pg_wal/00000002.history'`, overwrite(0, 100, 0)},
	} {
		n := []*Node{a, b}[i%2]
		t.Run(c.name, func(t *testing.T) {
			repair := inject(t, n, fileOf(t, ctx, a, c.database, c.file), c.fault)
			found := expect(t, ctx, n, scopeIn(c.database))
			recheck(t, ctx, n, found, 0)
			repair()
			recheck(t, ctx, n, found, len(found))
		})
	}
	t.Run("the worst scope wins", func(t *testing.T) {
		defer inject(t, a, fileOf(t, ctx, a, shop.Database, table("small")), flip(4000))()
		defer inject(t, a, fileOf(t, ctx, a, postgres.Database, table("small_pkey")), remove)()
		expect(t, ctx, a, damage.Files)
	})
}

func scopeIn(database string) damage.Scope {
	if database == shop.Database {
		return damage.Applications
	}
	return damage.Files
}

// All these pages have valid checksums.
func TestScrub_FindsLostRowsAfterRestart(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	old, err := os.ReadFile(filepath.Join(b.Config.DataDir, fileOf(t, ctx, a, postgres.Database, table("large_pkey"))))
	Check(t, "read", err)
	a.SQL(ctx, `INSERT INTO large (name) VALUES ('new')`)
	flush(t, ctx, a, b)
	for _, c := range []struct {
		name, database, file string
		fault                fault
	}{
		{"zeroed page of a large heap", postgres.Database, table("large"), overwrite(5*page, page, 0)},
		{"truncated large heap", shop.Database, table("large"), truncate(150 * page)},
		{"stale index", postgres.Database, table("large_pkey"), func([]byte) []byte { return old }},
		{"zeroed index page", shop.Database, table("large_name_id_idx"), overwrite(4*page, page, 0)},
		{"zeroed TOAST page", postgres.Database, toast, overwrite(page, page, 0)},
		{"zeroed catalog page", postgres.Database, table("pg_description"), overwrite(page, page, 0)},
		{"truncated probe", postgres.Database, table("kineshim.probe"), truncate(0)},
		{"zeroed sequence", postgres.Database, table("large_id_seq"), overwrite(0, page, 0)},
	} {
		t.Run(c.name, func(t *testing.T) {
			Check(t, "stop", b.StopFast(ctx))
			defer inject(t, b, fileOf(t, ctx, a, c.database, c.file), c.fault)()
			Check(t, "start", b.Start(ctx, nil))
			expect(t, ctx, b, scopeIn(c.database))
		})
	}
}

func TestScrub_NoFalseVerdict(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	load, stop := context.WithCancel(ctx)
	var loading sync.WaitGroup
	for _, database := range []string{postgres.Database, shop.Database} {
		conn := a.Session(ctx, database)
		loading.Go(func() {
			for load.Err() == nil {
				for _, sql := range []string{
					`CREATE TABLE t (id serial PRIMARY KEY, v text); INSERT INTO t (v) SELECT name FROM large;
						ALTER TABLE t OWNER TO clerk`,
					`UPDATE large SET name = name || 'x' WHERE id % 10 = 0`, `VACUUM large`, `DELETE FROM t`, `VACUUM t`,
					`REINDEX TABLE CONCURRENTLY small`, `TRUNCATE t`, `VACUUM FULL large`, `VACUUM FULL pg_class`,
					`ALTER TABLE t RENAME id TO key`, `CREATE TEMP TABLE tmp AS SELECT 1`, `DROP TABLE t, tmp`,
				} {
					if err := pgsession.Execute(ctx, conn, sql); err != nil {
						t.Errorf("%s: %v", sql, err)
						return
					}
					time.Sleep(20 * time.Millisecond)
				}
			}
		})
	}
	for range 2 {
		expect(t, ctx, a, damage.None)
		expect(t, ctx, b, damage.None)
	}
	stop()
	loading.Wait()

	during := func(n *Node, interrupt func()) damage.Report {
		once := sync.OnceFunc(interrupt)
		return n.Scrub(ctx, damage.Request{Progress: func(_ string, done, _ uint64) {
			if done > 0 {
				once()
			}
		}})
	}
	r := during(a, func() { Check(t, "stop", a.StopImmediate(ctx)) })
	if len(r.Found) > 0 || r.OwnErr == nil || r.OthersErr == nil {
		t.Errorf("stopped during the scrub: %+v", r)
	}
	r = during(b, func() { b.MakePrimary(ctx, 2) })
	if !reflect.DeepEqual(r, damage.Report{}) {
		t.Errorf("promoted during the scrub: %+v", r)
	}
	expect(t, ctx, b, damage.None)
}
