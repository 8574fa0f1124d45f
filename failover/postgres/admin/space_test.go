package admin_test

import (
	"testing"

	"kineshim/failover/postgres"
	. "kineshim/failover/postgres/pgfixture"
	"kineshim/failover/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestTempFiles_CountsParallelWorkersForTheirSession(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPlain(ctx, "update_process_title=off", "cluster_name=kineshim")
	a.SQL(ctx, `CREATE TABLE t AS SELECT n, md5(n::text) FROM generate_series(1, 100000) n; ANALYZE t`)
	conn := a.Session(ctx, postgres.Database)
	Check(t, "set", pgsession.Execute(ctx, conn, `SET work_mem = '64kB'; SET parallel_leader_participation = off;
		SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0`))
	conn.Exec(ctx, `SELECT * FROM t ORDER BY md5`) // nobody reads the result, so the workers keep their files

	var files map[int]int64
	testenv.Until(t, "there are temporary files", func() bool {
		var err error
		files, err = a.TempFiles()
		Check(t, "measure", err)
		return len(files) > 0
	})
	if _, found := files[int(conn.PID())]; !found || len(files) != 1 {
		t.Errorf("the session is %d, and the files belong to %v", conn.PID(), files)
	}
}
