package collations_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/collations"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestMain(m *testing.M) { Main(m) }

// The name of each index says whether it depends on the collation german, on the default one, or on neither.
// german is only a copy of C, because some builds of PostgreSQL lack ICU.
const schema = `CREATE COLLATION public.german (locale = 'C');
	CREATE TYPE public.person AS (name text COLLATE public.german);
	CREATE TYPE public.letters AS RANGE (subtype = text, collation = public.german);
	CREATE TABLE public.t (n int, de text COLLATE public.german, plain text, c text COLLATE "C", j jsonb,
		p public.person, r public.letters, list text[]);
	CREATE INDEX german_column ON public.t (n, de);
	CREATE INDEX german_clause ON public.t (c COLLATE public.german);
	CREATE INDEX german_expression ON public.t ((de < upper(de)));
	CREATE INDEX german_predicate ON public.t (n) WHERE de < upper(de);
	CREATE INDEX german_composite ON public.t (p);
	CREATE INDEX german_range ON public.t USING gist (r);
	CREATE INDEX default_column ON public.t (plain);
	CREATE INDEX default_predicate ON public.t (n) WHERE plain < 'm';
	CREATE INDEX default_array ON public.t USING gin (list);
	CREATE INDEX default_jsonb ON public.t (j);
	CREATE INDEX neither_number ON public.t (n) WHERE n > 0;
	CREATE INDEX neither_c ON public.t (c);
	CREATE INDEX neither_jsonb ON public.t USING gin (j)`

// localeOptions returns options of CREATE DATABASE for a default collation that has a version; "" if
// this machine has none.
func localeOptions(ctx context.Context, n *Node) string {
	return n.Value(ctx, `SELECT coalesce('LOCALE ' || quote_literal(min(collcollate)), '') FROM pg_collation
		WHERE collprovider = 'c' AND collversion IS NOT NULL AND collencoding = pg_char_to_encoding('UTF8')`)
}

func search(t *testing.T, ctx context.Context, conn *pgconn.PgConn) []collations.Mismatch {
	t.Helper()
	found, err := collations.Search(ctx, conn)
	Check(t, "search", err)
	return found
}

func TestSearch_FindsAllDependentIndexes(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	n.StartPrimary(ctx, 1)
	options := localeOptions(ctx, n)
	t.Logf("options of the database: %q", options)
	n.SQL(ctx, `CREATE DATABASE shop TEMPLATE template0 ENCODING UTF8 `+options)
	conn := n.Session(ctx, "shop")
	Check(t, "initialize", collations.Initialize(ctx, conn))
	Check(t, "create the schema", pgsession.Execute(ctx, conn, schema))
	if found := search(t, ctx, conn); len(found) > 0 {
		t.Fatalf("Search() = %v in a new database; want nothing", found)
	}

	changes := map[string]string{"german": `UPDATE pg_collation SET collversion = '1.0' WHERE collname = 'german'`}
	switch {
	case pgsession.Major(conn) > 14:
		changes["default"] = `UPDATE pg_database SET datcollversion = '1.0' WHERE datname = 'shop'`
	case options != "":
		changes["default"] = `UPDATE pg_collation SET collversion = '1.0' WHERE collname = 'kineshim_default'`
	}

	for collation, change := range changes {
		Check(t, change, pgsession.Execute(ctx, conn, change))
		found := search(t, ctx, conn)
		if len(found) != 1 || found[0].Recorded != "1.0" {
			t.Fatalf("%s: Search() = %+v; want one mismatch of 1.0", collation, found)
		}

		const names = `SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_class WHERE `
		listed := strings.Join(strings.Fields(strings.Trim(fmt.Sprint(found[0].Indexes), "[]")), ",")
		// An index on any composite type counts for the collations of all of them.
		got := Value(t, ctx, conn, names+`oid = ANY ('{`+listed+`}') AND (relname ~ '^`+collation+
			`' OR relname <> 'german_composite')`)
		if want := Value(t, ctx, conn, names+`relname ~ '^`+collation+`_'`); got != want {
			t.Errorf("%s: the dependent indexes are %s; want %s", collation, got, want)
		}

		Check(t, "record", collations.Record(ctx, conn, found, collations.Mismatch.Current))
		if found := search(t, ctx, conn); len(found) > 0 {
			t.Errorf("%s: Search() = %v after Record; want nothing", collation, found)
		}
	}
}

// Each new primary grants the databases' privileges again, while it records the versions.
func TestRecord_BesideAGrantOnTheDatabase(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	n.StartPrimary(ctx, 1)
	recorder, granter := n.Session(ctx, "postgres"), n.Session(ctx, "postgres")
	if pgsession.Major(recorder) == 14 { // its versions aren't in pg_database
		return
	}

	const rounds = 100
	granted := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < rounds && err == nil; i++ {
			err = pgsession.Execute(ctx, granter, `GRANT CONNECT ON DATABASE postgres TO PUBLIC`)
		}
		granted <- err
	}()
	for range rounds {
		if err := collations.Record(ctx, recorder, []collations.Mismatch{{}}, collations.Mismatch.Served); err != nil {
			t.Errorf("Record() = %v; want no error", err)
			break
		}
	}
	Check(t, "grant", MustReturn(t, ctx, granted))
}
