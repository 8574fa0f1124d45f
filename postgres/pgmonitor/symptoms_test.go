package pgmonitor_test

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// PostgreSQL's own statistics don't count a page with a zeroed header.
func TestSymptoms_ChangeWithEachFailedRead(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	n.StartPrimary(ctx, 1)
	n.SQL(ctx, `CREATE TABLE t WITH (autovacuum_enabled = off) AS SELECT generate_series(1, 1000) AS n`)
	n.SQL(ctx, `CHECKPOINT`)
	path := filepath.Join(n.Config.DataDir, n.Value(ctx, `SELECT pg_relation_filepath('t')`))
	Check(t, "stop", n.StopImmediate(ctx))
	content, err := os.ReadFile(path)
	Check(t, "read", err)
	clear(content[:512])
	Check(t, "damage", os.WriteFile(path, content, 0o600))
	Check(t, "start", n.Start(ctx, nil))

	conn := n.Session(ctx, postgres.Database)
	major, err := n.MajorVersion(ctx)
	Check(t, "version", err)
	perRead := int64(1)
	if major >= 18 { // the I/O worker logs it too
		perRead = 2
	}
	for reads := range int64(3) {
		if got, err := n.Symptoms(ctx); got != reads*perRead || err != nil {
			t.Fatalf("after %d failed reads: %d, %v", reads, got, err)
		}
		if err := pgsession.Execute(ctx, conn, `SELECT sum(n) FROM t`); err == nil {
			t.Fatal("the damaged page was read")
		}
	}
}
