package pgmonitor_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/failover/postgres"
	. "kineshim/failover/postgres/pgfixture"
	"kineshim/failover/postgres/pgsession"
	"kineshim/internal/testenv"
)

// A damaged page on the disk is noticed only when it is read. From then on the damage is
// remembered, even after a crash, which resets PostgreSQL's own count, until a copy from the other
// node replaces the data.
func TestCheckDamage_PersistsUntilClone(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.SQL(ctx, `CREATE TABLE t AS SELECT generate_series(1, 1000) AS n`)
	a.SQL(ctx, `CHECKPOINT`)
	path := filepath.Join(a.Config.DataDir, a.Value(ctx, `SELECT pg_relation_filepath('t')`))
	Check(t, "stop", a.StopImmediate(ctx))
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	Check(t, "open", err)
	_, err = f.WriteAt([]byte("damaged"), 4000)
	Check(t, "damage", err)
	Check(t, "close", f.Close())
	Check(t, "start", a.Start(ctx, nil))

	damaged := func() bool {
		d, err := a.Inspect(ctx)
		Check(t, "inspect", err)
		return d.Damaged
	}
	if n, err := a.CheckDamage(ctx); n != 0 || err != nil || damaged() {
		t.Fatalf("found before it was read: %d, %v", n, err)
	}
	conn := a.Session(ctx, postgres.Database)
	var n int
	if _, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(sum(n)) FROM t`, &n); err == nil ||
		!strings.Contains(err.Error(), "invalid page") {
		t.Fatalf("the damaged page was read: %d, %v", n, err)
	}
	testenv.Until(t, "the failure is counted", func() bool {
		n, err := a.CheckDamage(ctx)
		return n > 0 && err == nil
	})
	if !damaged() {
		t.Error("it was not recorded")
	}
	Check(t, "stop", a.StopImmediate(ctx))
	if !damaged() {
		t.Error("it was lost when the server stopped")
	}
	b.MakePrimary(ctx, 2)
	Check(t, "clone", a.Clone(ctx, "", nil))
	if damaged() {
		t.Error("the clone still counts as damaged")
	}
}
