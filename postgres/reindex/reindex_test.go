package reindex_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/fsutil"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/scrub"
	"kineshim/testkit/testenv"
)

var shop = postgres.Application{Database: "shop", User: "clerk", Connections: 1}

const tables = `SET ROLE clerk;
	CREATE TABLE orders (id int PRIMARY KEY, v text, EXCLUDE (id WITH =)) WITH (autovacuum_enabled = off);
	INSERT INTO orders SELECT generate_series(1, 2000);
	CREATE TABLE other (id int PRIMARY KEY);
	INSERT INTO other VALUES (1)`

func shopPair(t *testing.T, ctx context.Context) (a, b *Node) {
	a, b = Pair(t, ctx, func(c *postgres.Config) { c.Applications = []postgres.Application{shop} })
	Check(t, "application", a.EnsureApplication(ctx, shop, "long password"))
	a.In(ctx, "shop", tables)
	return a, b
}

func placeOf(ctx context.Context, n *Node, relation string) []damage.Place {
	return []damage.Place{{Database: "shop", File: n.ValueIn(ctx, "shop", "SELECT pg_relation_filepath('"+relation+"')")}}
}

func leftovers(ctx context.Context, n *Node) string {
	return n.ValueIn(ctx, "shop", "SELECT count(*) FROM pg_index WHERE NOT indisvalid")
}

func TestReindex_RemovesSpreadMarks(t *testing.T) {
	ctx := Context(t)
	a, b := shopPair(t, ctx)
	places, key := placeOf(ctx, a, "orders"), placeOf(ctx, a, "orders_pkey")
	a.Restart(ctx, func() { a.ZeroPage(places[0].File, 1) })
	a.MakePrimary(ctx, 2)
	a.In(ctx, "shop", "CHECKPOINT", "SET enable_seqscan = off", "SET enable_bitmapscan = off",
		"SELECT * FROM orders ORDER BY id")
	if err := a.Reindex(ctx, places); err == nil || !slices.Equal(key, placeOf(ctx, a, "orders_pkey")) {
		t.Errorf("an index was rebuilt from the damaged table: %v", err)
	}
	if err := b.Reindex(ctx, places); !errors.Is(err, postgres.ErrNotPrimary) {
		t.Errorf("on a standby: %v", err)
	}
	b.TakeOver(ctx, a, 3)
	if b.Amcheck(ctx, "shop") == nil {
		t.Fatal("the application's read has spread nothing")
	}
	Check(t, "reindex", b.Reindex(ctx, places))
	Check(t, "after the reindex", b.Amcheck(ctx, "shop"))
}

func TestReindex_ChoosesByPlace(t *testing.T) {
	ctx := Context(t)
	a, _ := shopPair(t, ctx)
	toast := a.ValueIn(ctx, "shop", "SELECT reltoastrelid::regclass FROM pg_class WHERE relname = 'orders'")
	watched := []string{"orders_pkey", "orders_id_excl", toast + "_index", "other_pkey", "pg_class_oid_index",
		"pg_database_oid_index"}
	files := func() (all []damage.Place) {
		for _, name := range watched {
			all = append(all, placeOf(ctx, a, name)...)
		}
		return all
	}
	expect := func(want []string, places ...damage.Place) {
		t.Helper()
		before := files()
		Check(t, "reindex", a.Reindex(ctx, places))
		for i, now := range files() {
			if rebuilt := now != before[i]; rebuilt != slices.Contains(want, watched[i]) {
				t.Errorf("%v: %s rebuilt: %t", places, watched[i], rebuilt)
			}
		}
	}
	key := placeOf(ctx, a, "orders_pkey")[0]
	expect(watched[:3], key)
	expect(nil, key, damage.Place{}, damage.Place{Database: "gone"}, damage.Place{Database: "template1"})
	expect(watched[:3], placeOf(ctx, a, toast)...)
	expect(watched[5:], damage.Place{File: "global/1262"})
	expect(watched[4:5], damage.Place{Database: "shop"})
	expect(watched[:5], files()[:scrub.MaxPlaces]...)

	a.Dir.Space = func(string) (fsutil.Usage, error) { return fsutil.Usage{Free: 1 << 20}, nil }
	if err := a.Reindex(ctx, placeOf(ctx, a, "orders")); !errors.Is(err, postgres.ErrNoRoom) {
		t.Errorf("on a full disk: %v", err)
	}
}

func TestReindex_ReportsDuplicateKeysAmongOtherFailures(t *testing.T) {
	ctx := Context(t)
	a, _ := shopPair(t, ctx)
	const setUnique = "UPDATE pg_index SET indisunique = NOT indisunique WHERE indexrelid = 'b_unique'::regclass"
	const divide = "CREATE OR REPLACE FUNCTION divide(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS "
	a.In(ctx, "shop", divide+"'BEGIN RETURN $1; END'", "CREATE TABLE twice AS SELECT 1 AS id",
		"CREATE INDEX a_fails ON twice (divide(id))",
		"CREATE UNIQUE INDEX b_unique ON twice (id)",
		"CREATE INDEX c_fails ON twice (divide(id))")
	a.In(ctx, "shop", setUnique, "INSERT INTO twice VALUES (1)", setUnique, divide+"'BEGIN RETURN $1 / 0; END'")

	if err := a.Reindex(ctx, placeOf(ctx, a, "twice")); !errors.Is(err, postgres.ErrDuplicateKeys) {
		t.Errorf("Reindex() = %v; want duplicate keys", err)
	}
}

func TestReindex_RunsNoCodeAsSuperuser(t *testing.T) {
	ctx := Context(t)
	a, _ := shopPair(t, ctx)
	a.In(ctx, "shop", `SET ROLE clerk;
		CREATE FUNCTION f() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
		CREATE INDEX ON other ((id + f()));
		CREATE OR REPLACE FUNCTION f() RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$BEGIN
			BEGIN PERFORM set_config('role', 'none', false); EXCEPTION WHEN insufficient_privilege THEN END;
			RAISE 'run by %', current_user; END$$`)
	var keys []damage.Place
	for range 2 {
		err := a.Reindex(ctx, placeOf(ctx, a, "other"))
		if err == nil || !strings.Contains(err.Error(), "run by clerk") || leftovers(ctx, a) != "0" {
			t.Errorf("%s leftovers after %v", leftovers(ctx, a), err)
		}
		keys = append(keys, placeOf(ctx, a, "other_pkey")...)
	}
	if keys[0] != keys[1] {
		t.Error("the retry has rebuilt a finished index")
	}
}

func TestReindex_InterruptedWhileACommitWaits(t *testing.T) {
	ctx := Context(t)
	a, _ := shopPair(t, ctx)
	places := placeOf(ctx, a, "other")
	writer := a.Session(ctx, "shop")
	Check(t, "write", pgsession.Execute(ctx, writer, "BEGIN; INSERT INTO other VALUES (0)"))
	thaw := FreezeProcess(t, a.Backend(ctx, "walsender"))
	interrupted, interrupt := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() { result <- a.Reindex(interrupted, places) }()
	a.AwaitWaitingCommit(ctx)
	interrupt()
	if MustReturn(t, ctx, result) == nil {
		t.Fatal("it has finished without the standby")
	}
	time.Sleep(1500 * time.Millisecond) // beyond the session's timeouts
	if leftovers(ctx, a) != "0" {
		t.Error("the commit is visible, but not replicated")
	}
	thaw()
	testenv.Until(t, "the build's end", func() bool {
		return a.Value(ctx, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'kineshim_reindex'") == "0"
	})
	pgsession.CloseSession(writer)
	before := leftovers(ctx, a)
	Check(t, "retry", a.Reindex(ctx, places))
	if after := leftovers(ctx, a); before != "1" || after != "0" {
		t.Errorf("%s leftovers before the retry, and %s after it", before, after)
	}
}

func TestReindex_DuplicateKeysSurviveAFailover(t *testing.T) {
	ctx := Context(t)
	a, b := shopPair(t, ctx)
	const setUnique = "UPDATE pg_index SET indisunique = NOT indisunique WHERE indexrelid = 'other_pkey'::regclass"
	a.In(ctx, "shop", setUnique, "INSERT INTO other VALUES (1)", setUnique)
	requireFinding := func(when string, err error) {
		t.Helper()
		if !errors.Is(err, postgres.ErrDuplicateKeys) || !strings.Contains(err.Error(), "other_pkey") {
			t.Fatalf("%s: Reindex() = %v; want duplicate keys in other_pkey", when, err)
		}
	}
	requireFinding("at first", a.Reindex(ctx, placeOf(ctx, a, "other")))

	b.TakeOver(ctx, a, 2)
	requireFinding("after a failover", b.Reindex(ctx, nil))
	requireFinding("with another table", b.Reindex(ctx, placeOf(ctx, b, "orders")))

	space := b.Dir.Space
	b.Dir.Space = func(string) (fsutil.Usage, error) { return fsutil.Usage{}, nil }
	requireFinding("if no build can run", b.Reindex(ctx, nil))
	b.Dir.Space = space

	b.In(ctx, "shop", "DELETE FROM other WHERE ctid = '(0,2)'")
	Check(t, "without the duplicate", b.Reindex(ctx, nil))

	key := placeOf(ctx, b, "other_pkey")
	Check(t, "without the finding", b.Reindex(ctx, nil))
	if !slices.Equal(key, placeOf(ctx, b, "other_pkey")) {
		t.Error("the index was rebuilt again after a success")
	}
}
