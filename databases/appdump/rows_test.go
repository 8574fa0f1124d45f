package appdump

import (
	"bytes"
	"strings"
	"testing"

	. "kineshim/postgres/pgfixture"
)

const manyRows = `DROP TABLE t; CREATE TABLE "odd "" t" AS SELECT 1 AS n;
	CREATE TABLE t AS SELECT n, E'a\n\\.\n' AS v FROM generate_series(1, 20000) n;
	CREATE TABLE child () INHERITS (t); INSERT INTO child VALUES (0, '');
	CREATE TABLE parts (LIKE t) PARTITION BY RANGE (n); CREATE TABLE part PARTITION OF parts DEFAULT;
	INSERT INTO parts SELECT * FROM ONLY t`

func TestLoads_FreezeLargeTables(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	login(t, ctx, n, shop, manyRows)
	saved := dump(t, ctx, d)

	expectFrozen := func(what string) {
		t.Helper()
		got := Value(t, ctx, login(t, ctx, n, shop, `SELECT`), `SELECT concat_ws(' ',
			(SELECT count(*) FROM t), (SELECT count(*) FROM parts WHERE v = E'a\n\\.\n'),
			(SELECT count(*) FROM pg_class WHERE relname IN ('t', 'part') AND relallvisible = relpages AND relpages > 0))`)
		if want := "20001 20000 2"; got != want {
			t.Errorf("after the %s, the rows and the frozen tables are %s; want %s", what, got, want)
		}
	}

	Check(t, "restore", restore(ctx, d, "shop", bytes.NewReader(saved)))
	expectFrozen("restore")
	_, err := importShop(ctx, d, string(saved))
	Check(t, "import", err)
	expectFrozen("import")
}

// Freezing truncates the table, which must lose nothing that the script has written.
func TestImport_KeepsEarlierRows(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	rows := "COPY public.t (n) FROM stdin;\n" + strings.Repeat("1\n", 50_000) + "\\.\n"

	for setup, want := range map[string]string{
		"INSERT INTO t VALUES (1);\n": "50001",
		rows:                          "100000",
		"ALTER TABLE t ADD k serial PRIMARY KEY;\nCREATE TABLE u (k int REFERENCES t);\n": "50000",
	} {
		_, err := importShop(ctx, databases(n, true), "CREATE TABLE t (n int);\n"+setup+rows)
		Check(t, "import", err)
		if got := Value(t, ctx, login(t, ctx, n, shop, `SELECT`), `SELECT count(*) FROM t`); got != want {
			t.Errorf("after %.40q: %s rows; want %s", setup, got, want)
		}
	}
}
