package diskfaults

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres/pgsession"
	"kineshim/integration/harness/cluster"
	"kineshim/proto"
)

// A login that meets a zeroed page of pg_database marks its index entry as dead, and WAL carries the mark.
func TestRemedy_DatabaseIsMissingFromItsIndex(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	r.until("both copies are intact", r.verify) // so that no scrub finds the page first
	file := r.settledFile(a, "postgres", "pg_database")
	conn, err := pgconn.Connect(r.ctx, r.superuserDSN(a, "postgres")+" synchronous_commit=on")
	r.must(err)
	defer pgsession.CloseSession(conn)
	r.must(pgsession.Execute(r.ctx, conn, "CREATE UNLOGGED TABLE filler (v text)"))
	r.must(overwrite(filepath.Join(r.pgdata(a), file), 0, make([]byte, pageBytes)))
	r.until("the page has left the buffers", func() string {
		r.must(pgsession.Execute(r.ctx, conn, "INSERT INTO filler SELECT repeat('x', 1900) FROM generate_series(1, 9000)"))
		return r.unlessDatabaseIsMissing(a)
	})
	r.must(pgsession.Execute(r.ctx, conn, "DROP TABLE filler")) // its commit waits until b has the mark
	r.must(r.KillNode(a))
	r.until("the new primary has the mark", func() string { return r.unlessDatabaseIsMissing(b) })
	r.must(r.Start(r.ctx, a))
	r.untilStatus(b, "the new primary stops serving", func(s *proto.StatusResponse) bool {
		return !cluster.Self(s).GetGateOpen()
	})

	remedy := emergencyLines(t, "PostgreSQL says that a database does not exist", "^[A-Z].*;$")
	r.retry("the remedy", func(ctx context.Context) error {
		_, err := execute(ctx, r.superuserDSN(b, "template1")+" synchronous_commit=on", remedy...)
		return err
	})
	r.serves(b)
	r.runVerify(b)
	r.endsHealthy()
	r.compare(cluster.DataNodes...)
	r.must(r.amcheck(r.primary(), "postgres"))
}

// unlessDatabaseIsMissing returns "" if a login doesn't find the database of the keys.
func (r *rig) unlessDatabaseIsMissing(node string) string {
	const invalidCatalogName = "3D000"
	_, err := execute(r.ctx, r.superuserDSN(node, kubernetes))
	if pgsession.SQLState(err) == invalidCatalogName {
		return ""
	}
	return fmt.Sprintf("the login's result is %v", err)
}
