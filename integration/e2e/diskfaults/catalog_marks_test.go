package diskfaults

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/integration/harness/cluster"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/deadmarks"
)

// A login that meets a zeroed page of pg_database marks its index entry as dead, and WAL carries the mark.
func TestCatalogMarks_FromALogin(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	r.verifyAndArm() // so that no scrub finds the page first
	file := r.settledFile(a, "postgres", "pg_database")
	r.sql(a, "postgres", "UPDATE pg_database SET datconnlimit = datconnlimit") // HOT chains, as after a GRANT
	r.sql(a, "postgres", "SELECT count(*) FROM pg_database")                   // a later hint would rewrite the page
	r.checkpoint(a, b)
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
	r.recoversAlone(b, a)
}

// lookedUp are catalogs that logins and simple statements read through their indexes, by database.
var lookedUp = map[string][]string{
	"postgres": {"pg_database", "pg_authid", "pg_class", "pg_attribute", "pg_proc"},
	kubernetes: {"pg_class", "pg_attribute", "pg_index", "pg_type", "pg_namespace", "pg_amproc"},
}

// The worst case for one catalog: all its rows are marked, and the old primary reports nothing.
func TestCatalogMarks_OnAllRows(t *testing.T) {
	begin(t, true)
	for database, catalogs := range lookedUp {
		for _, catalog := range catalogs {
			t.Run(database+"."+catalog, func(t *testing.T) {
				t.Parallel()
				takeOverWithMarks(t, database, catalog)
			})
		}
	}
}

func takeOverWithMarks(t *testing.T, database, catalog string) {
	r, a, b := remedyRig(t)
	wantRebuilt := r.markStandby(a, b, database, catalog)

	r.must(r.KillNode(a))
	r.recoversAlone(b, a)
	wantRebuilt()
}

// markStandby marks all entries in a catalog's indexes as dead. The function that it returns checks
// that they have been rebuilt since, without a verdict of damage.
func (r *rig) markStandby(primary, standby, database, catalog string) (wantRebuilt func()) {
	query := "SELECT pg_relation_filepath(indexrelid) FROM pg_index WHERE indrelid = '" + catalog + "'::regclass"
	marked := r.sql(primary, database, query)
	r.checkpoint(primary, standby)

	r.cutPower(standby)
	for _, file := range marked {
		r.must(deadmarks.Set(filepath.Join(r.pgdata(standby), file)))
	}
	r.must(r.Start(r.ctx, standby))
	r.armed()

	return func() {
		r.must(r.NoDamageFound())
		if slices.Contains(r.sql(standby, database, query), marked[0]) {
			r.t.Errorf("%s wasn't rebuilt", marked[0])
		}
	}
}

// recoversAlone expects a new primary to serve without help, and then to take the old one as its standby.
func (r *rig) recoversAlone(primary, old string) {
	r.serves(primary)
	r.put(primary, "after-the-takeover", "written")
	r.must(r.Start(r.ctx, old))
	r.endsHealthy()
	r.compare(cluster.DataNodes...)
	r.must(r.amcheck(r.primary(), "postgres"))
	r.must(r.amcheck(r.primary(), kubernetes))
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
