package admin_test

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres"
	. "kineshim/failover/postgres/pgfixture"
	"kineshim/failover/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// spillingSession returns a server, and a session whose parallel workers have temporary files.
func spillingSession(t *testing.T) (*Node, *pgconn.PgConn, *pgconn.MultiResultReader) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPlain(ctx, "update_process_title=off", "cluster_name=kineshim")
	a.SQL(ctx, `CREATE TABLE t AS SELECT n, md5(n::text) FROM generate_series(1, 100000) n; ANALYZE t`)

	conn := a.Session(ctx, postgres.Database)
	Check(t, "set", pgsession.Execute(ctx, conn, `SET work_mem = '64kB'; SET parallel_leader_participation = off;
		SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0`))

	// Until the result is read, the workers keep their files.
	result := conn.Exec(ctx, `SELECT * FROM t ORDER BY md5`)
	testenv.Until(t, "there are temporary files", func() bool {
		files, err := a.TempFiles()
		Check(t, "measure", err)
		return len(files) > 0
	})
	return a, conn, result
}

func TestTempFiles_CountsParallelWorkersForTheirSession(t *testing.T) {
	a, conn, _ := spillingSession(t)

	files, err := a.TempFiles()
	Check(t, "measure", err)
	if _, found := files[int(conn.PID())]; !found || len(files) != 1 {
		t.Errorf("the session is %d, and the files belong to %v", conn.PID(), files)
	}
}

func TestTerminateSpillingWorkers_AbortsTheStatement(t *testing.T) {
	a, conn, result := spillingSession(t)
	Check(t, "terminate", a.TerminateSpillingWorkers([]int{int(conn.PID())}))

	const adminShutdown = "57P01"
	if err := result.Close(); pgsession.SQLState(err) != adminShutdown {
		t.Errorf("the statement returned %v; want SQLSTATE %s", err, adminShutdown)
	}
	Check(t, "use the leader, which must get no signal", pgsession.Execute(Context(t), conn, "SELECT"))
}

func TestTerminateSpillingWorkers_SparesOtherSessions(t *testing.T) {
	a, _, result := spillingSession(t)
	other := a.Session(Context(t), postgres.Database)

	Check(t, "terminate", a.TerminateSpillingWorkers([]int{int(other.PID())}))
	Check(t, "finish the statement", result.Close())
}
