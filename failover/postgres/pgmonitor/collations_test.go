package pgmonitor_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/failover/postgres"
	. "kineshim/failover/postgres/pgfixture"
	"kineshim/failover/postgres/pgsession"
)

func TestStaleCollations_FindsAffectedIndexes(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	// With ICU, this is one of its collations. A PostgreSQL without ICU has none with a known
	// version, but may have recorded one.
	name := a.Value(ctx,
		`SELECT collname FROM pg_collation WHERE collname IN ('en-x-icu', 'C.utf8') ORDER BY collname DESC LIMIT 1`)
	a.SQL(ctx, `CREATE ROLE clerk`)
	a.SQL(ctx, `CREATE DATABASE "my-shop" TEMPLATE template0 OWNER clerk`)
	shop := a.Session(ctx, "my-shop")
	Check(t, "table", pgsession.Execute(ctx, shop, `CREATE TABLE books (title text COLLATE "`+name+`", author text);
		CREATE INDEX "by title" ON books (title); CREATE INDEX by_author ON books (author); CREATE INDEX by_c
			ON books (author COLLATE "C"); ALTER TABLE books OWNER TO clerk`))
	for _, n := range []*Node{a, b} {
		if found, err := n.StaleCollations(ctx); len(found) != 0 || err != nil {
			t.Errorf("before the change: %v, %v", found, err)
		}
	}
	here := Value(t, ctx, shop, `SELECT coalesce(pg_collation_actual_version('"`+name+`"'::regcollation), '')`)
	Check(t, "an older version",
		pgsession.Execute(ctx, shop, `UPDATE pg_collation SET collversion = '1.0' WHERE collname = '`+name+`'`))
	want := []postgres.StaleCollation{
		{Database: "my-shop", Name: `"` + name + `"`, Made: "1.0", Here: here, Indexes: []string{`public."by title"`}},
	}
	if !strings.HasPrefix(Value(t, ctx, shop, `SHOW server_version`), "14") {
		Check(t, "an older version",
			pgsession.Execute(ctx, shop, `UPDATE pg_database SET datcollversion = '2.36' WHERE datname = 'my-shop'`))
		want = append([]postgres.StaleCollation{
			{Database: "my-shop", Made: "2.36", Indexes: []string{"public.by_author"}, OwnerCanFix: true},
		}, want...)
	}
	lsn, err := a.ProveSync(ctx)
	Check(t, "prove synchronous", err)
	b.AwaitReplayed(ctx, lsn)
	for _, n := range []*Node{a, b} {
		found, err := n.StaleCollations(ctx)
		if d := cmp.Diff(want, found); d != "" || err != nil {
			t.Error(d, err)
		}
	}
	for _, c := range want {
		role := "NONE"
		if c.OwnerCanFix {
			role = "clerk"
		}
		Check(t, "set the role", pgsession.Execute(ctx, shop, "SET ROLE "+role))

		for _, sql := range c.Remedy() {
			if c.Here == "" && strings.HasPrefix(sql, "ALTER") { // no version to refresh
				continue
			}
			Check(t, sql, pgsession.Execute(ctx, shop, sql))
		}
	}
	many := postgres.StaleCollation{Database: "my-shop", Indexes: make([]string, postgres.MaxSingleReindexes+1)}
	Check(t, "rebuild all indexes", pgsession.Execute(ctx, shop, many.Remedy()[0]))
	found, err := a.StaleCollations(ctx)
	for _, c := range found {
		if c.Here != "" {
			t.Errorf("after the remedy: %v, %v", c, err)
		}
	}
}
