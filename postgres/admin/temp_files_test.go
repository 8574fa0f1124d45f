package admin_test

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// Until their results are read, the workers of these statements keep their temporary files.
const (
	parallelSort = `SELECT * FROM t ORDER BY md5`
	// Its files are shared, and named after the leader.
	parallelHashJoin = `SET enable_mergejoin = off; SELECT * FROM t a JOIN t b USING (md5)`
)

// spillingSession returns a server, and a session whose parallel workers have temporary files.
func spillingSession(t *testing.T, statement string) (*Node, *pgconn.PgConn, *pgconn.MultiResultReader) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPlain(ctx, "update_process_title=off", "cluster_name=kineshim")
	a.SQL(ctx, `CREATE TABLE t AS SELECT n, md5(n::text) FROM generate_series(1, 100000) n; ANALYZE t`)

	conn := a.Session(ctx, postgres.Database)
	Check(t, "set", pgsession.Execute(ctx, conn, `SET work_mem = '64kB'; SET parallel_leader_participation = off;
		SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0`))

	result := conn.Exec(ctx, statement)
	testenv.Until(t, "there are temporary files", func() bool {
		files, err := a.TempFiles()
		Check(t, "measure", err)
		return len(files) > 0
	})
	return a, conn, result
}

func TestTempFiles_CountsParallelWorkersForTheirSession(t *testing.T) {
	a, conn, _ := spillingSession(t, parallelSort)

	files, err := a.TempFiles()
	Check(t, "measure", err)
	if _, found := files[int(conn.PID())]; !found || len(files) != 1 {
		t.Errorf("the session is %d, and the files belong to %v", conn.PID(), files)
	}
}
