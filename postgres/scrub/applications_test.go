package scrub_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"kineshim/internal/damage"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
)

const oddities = `SET ROLE clerk;
	CREATE FUNCTION raises() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
	CREATE FUNCTION endless() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
	CREATE FUNCTION lies(int) RETURNS float8 IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN random(); END';
	CREATE INDEX ON small ((id + raises()));
	CREATE INDEX ON large ((id + endless()));
	CREATE INDEX ON large (lies(id));
	CREATE INDEX ON large (id) WHERE lies(id) < 0.5;
	CREATE OR REPLACE FUNCTION raises() RETURNS int IMMUTABLE LANGUAGE plpgsql
		AS $$BEGIN RAISE 'invalid page' USING ERRCODE = 'data_corrupted'; END$$;
	CREATE OR REPLACE FUNCTION endless() RETURNS int IMMUTABLE LANGUAGE plpgsql
		AS 'BEGIN LOOP PERFORM pg_sleep(1); END LOOP; END';
	CREATE UNLOGGED TABLE cache (id serial PRIMARY KEY, n int, p point);
	CREATE INDEX ON cache USING gist (p);
	CREATE TABLE shapes (n int, p point, tags int[]) PARTITION BY LIST (n);
	CREATE TABLE rest PARTITION OF shapes DEFAULT;
	CREATE INDEX ON shapes USING gist (p); CREATE INDEX ON shapes USING spgist (p);
	CREATE INDEX ON shapes USING gin (tags); CREATE INDEX ON shapes USING brin (n); CREATE INDEX ON shapes (n DESC);
	INSERT INTO shapes SELECT nullif(n % 3, 0), point(n, n), ARRAY[n] FROM generate_series(1, 3000) n;
	INSERT INTO cache (n, p) SELECT n, p FROM shapes;
	CREATE MATERIALIZED VIEW unfilled AS SELECT 1 AS n WITH NO DATA; CREATE INDEX ON unfilled (n);
	CREATE TEMP TABLE mine AS SELECT lo_from_bytea(0, 'x');
	ALTER DATABASE shop SET role = clerk;
	ALTER DATABASE shop SET local_preload_libraries = missing;
	ALTER DATABASE shop SET statement_timeout = 1;
	DO $$BEGIN ALTER DATABASE shop SET transaction_timeout = 1; EXCEPTION WHEN undefined_object THEN END$$`

func TestScrub_IgnoresWhatApplicationsDo(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	conn := a.Session(ctx, shop.Database)
	Check(t, "create", pgsession.Execute(ctx, conn, oddities))
	for _, name := range []string{"cache", "rest"} {
		err := pgsession.Execute(ctx, conn, "CREATE UNIQUE INDEX CONCURRENTLY ON "+name+" (n)")
		if pgsession.SQLState(err) != "23505" {
			t.Fatalf("no invalid index: %v", err)
		}
	}
	Check(t, "lock", pgsession.Execute(ctx, conn, "BEGIN; LOCK small, large"))
	expect(t, ctx, b, damage.None) // before any checkpoint
	expect(t, ctx, a, damage.None)
	b.TakeOver(ctx, a, 2)
	expect(t, ctx, b, damage.None)
}

// The standby's files are truncated at once, while its index and its visibility map still point there.
func TestScrub_AllowsForTruncationSinceTheCheckpoint(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	a.In(ctx, shop.Database, `SELECT pg_switch_wal()`, `DELETE FROM large WHERE id > 100`, `VACUUM large`,
		`UPDATE small SET id = -id WHERE id = 2000`)
	b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)
	if size := len(readFile(t, b, fileOf(t, ctx, a, shop.Database, table("large")))); size > 10*page {
		t.Fatalf("the table still has %d bytes", size)
	}
	expect(t, ctx, b, damage.None)
	inject(t, b, fileOf(t, ctx, a, shop.Database, table("small")), truncate(page))
	expect(t, ctx, b, damage.Applications) // other changes explain nothing
}

func TestScrub_MissingPackagesAreNoDamage(t *testing.T) {
	ctx := Context(t)
	a, _ := filledPair(t, ctx)
	a.In(ctx, shop.Database, `CREATE EXTENSION bloom`, `CREATE INDEX ON small USING bloom (id)`,
		`UPDATE pg_proc SET probin = 'absent' WHERE proname = 'blhandler'`)
	const set = `UPDATE pg_database SET datcollate = '%s', datctype = '%s' WHERE datname = '%s'`
	for _, c := range []struct{ remove, install, remedy string }{
		{fmt.Sprintf(set, "xx_XX", "C", "shop"), fmt.Sprintf(set, "C", "C", "shop"), "locale xx_XX"},
		{fmt.Sprintf(set, "C", "xx_XX", postgres.Database), fmt.Sprintf(set, "C", "C", postgres.Database), "locale xx_XX"},
		{`ALTER DATABASE shop SET session_preload_libraries = absent`, `ALTER DATABASE shop RESET ALL`, "library absent"},
	} {
		a.In(ctx, "postgres", c.remove)
		r := a.Scrub(ctx, damage.Request{})
		u, _ := errors.AsType[damage.Unverifiable](errors.Join(r.OwnErr, r.OthersErr))
		if len(r.Found) > 0 || !strings.Contains(u.Remedy, c.remedy) {
			t.Errorf("%s: remedy %q: %+v", c.remove, u.Remedy, r)
		}
		a.In(ctx, "postgres", c.install)
	}
	expect(t, ctx, a, damage.None) // the index's files are checked without its library
}

var churn = []string{
	`INSERT INTO @ SELECT random() * 1e6, n % 7, repeat('x', 100) FROM generate_series(1, 3000) n ON CONFLICT DO NOTHING`,
	`INSERT INTO @ SELECT n, 1 FROM generate_series(1, 2000) n ON CONFLICT (id) DO UPDATE SET v = 'y'`,
	`BEGIN; INSERT INTO @ SELECT -generate_series(1, 2000); ROLLBACK`,
	`UPDATE @ SET v = 'hot' WHERE id % 5 = 0`, `UPDATE @ SET n = n + 1 WHERE id % 3 = 0`,
	`DELETE FROM @ WHERE ctid > '(3,0)'`, `DELETE FROM @ WHERE id < 500000`,
	`VACUUM @`, `VACUUM FREEZE @`, `VACUUM (INDEX_CLEANUP off) @`, `CHECKPOINT`,
}

var rewrites = []string{
	`TRUNCATE @`, `VACUUM FULL @`, `REINDEX TABLE CONCURRENTLY @`, `ALTER TABLE @ SET UNLOGGED; ALTER TABLE @ SET LOGGED`,
	`CREATE INDEX CONCURRENTLY IF NOT EXISTS @_v ON @ (v)`, `DROP INDEX CONCURRENTLY IF EXISTS @_v`,
	`VACUUM FULL pg_type`, `REINDEX TABLE pg_proc`,
}

// With so few buffers, the files are a mix of pages from before and after each checkpoint.
func TestScrub_RandomChangesAreNoDamage(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, WithSettings(map[string]string{"shared_buffers": "2MB"}))
	a.In(ctx, "postgres", "CREATE DATABASE shop")
	load, stop := context.WithCancel(ctx)
	var loading sync.WaitGroup
	for seed, statements := range [][]string{churn, slices.Concat(churn, rewrites)} {
		conn, random := a.Session(ctx, shop.Database), rand.New(rand.NewPCG(uint64(seed), 0))
		sql := `CREATE TABLE @ (id int PRIMARY KEY, n int, v text); CREATE INDEX ON @ (n)`
		loading.Go(func() {
			for ; load.Err() == nil; sql = statements[random.IntN(len(statements))] {
				err := pgsession.Execute(ctx, conn, strings.ReplaceAll(sql, "@", fmt.Sprint("t", seed)))
				if err != nil {
					t.Errorf("%s: %v", sql, err)
					return
				}
			}
		})
	}
	for round := range 16 {
		n := []*Node{a, b}[round%2]
		if r := n.ScrubDatabase(ctx, shop.Database); !reflect.DeepEqual(r, damage.Report{}) {
			t.Errorf("round %d: %+v", round, r)
		}
	}
	stop()
	loading.Wait()
}
