package lab

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/disk"
	"kineshim/internal/health/healthcode"
	"kineshim/postgres/pgsession"
	"kineshim/proto"
)

var applicationRows = []Row{
	{"92a", "an application's queries spill to disk without end", "only those queries fail", "A", spillsWithoutEnd},
	{"92b", "an application fills the smaller disk, and overrides read-only",
		"its writes stop before the datastore's, also after a failover; it can be shrunk", "B", applicationFillsDisk},
	{"92c", "B loses power while its clients hold locks", "the locks are free in 10 s; live clients stay", soloA,
		clientsDieWithServer},
}

const (
	applicationPassword = "correct-horse"
	// SQLSTATEs.
	readOnly, diskFull, limitExceeded = "25006", "53100", "53400"
)

func withDatabases(ctx context.Context, dir string, o *cluster.Options) error {
	lines, err := databaseSettings(dir)
	if err != nil {
		return err
	}
	return Settings(lines)(ctx, dir, o)
}

// databaseSettings writes a password file, and returns the configuration of two databases.
func databaseSettings(dir string) (lines string, err error) {
	file := filepath.Join(dir, "password")
	lines = fmt.Sprintf("applications: {port: 5432, accept_plain_text: true, databases: "+
		"[{name: chat, password_file: %[1]s}, {name: git, password_file: %[1]s}]}\n", file)
	return lines, os.WriteFile(file, []byte(applicationPassword), 0o600)
}

// application opens sessions at the virtual address.
type application struct {
	*Trial
	host, database string
}

func (a application) connect(ctx context.Context) (*pgconn.PgConn, error) {
	cfg, err := pgconn.ParseConfig(fmt.Sprintf("postgres://%s:%s@%s:5432/%[1]s?sslmode=disable",
		a.database, applicationPassword, VIPs[0]))
	if err != nil {
		return nil, err
	}
	cfg.DialFunc = func(ctx context.Context, _, address string) (net.Conn, error) {
		return a.Net.Dial(ctx, a.host, address)
	}
	return pgconn.ConnectConfig(ctx, cfg)
}

// once runs SQL in a new session.
func (a application) once(sql string) error {
	ctx, cancel := context.WithTimeout(a.ctx, time.Minute)
	defer cancel()
	conn, err := a.connect(ctx)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	return pgsession.Execute(ctx, conn, sql)
}

// gets repeats SQL until it fails with the SQLSTATE; "": until it succeeds.
func (a application) gets(state, sql string) {
	a.Until(fmt.Sprintf("%s gets %q for %s", a.database, state, sql), serveWithin, func(context.Context) string {
		err := a.once(sql)
		if pgsession.SQLState(err) != state || state == "" && err != nil {
			return fmt.Sprint("it gets ", err)
		}
		return ""
	})
}

// session returns an open session that has run the SQL.
func (a application) session(sql string) *pgconn.PgConn {
	a.gets("", "SELECT")
	conn, err := a.connect(a.ctx)
	a.Must(err)
	a.Must(pgsession.Execute(a.ctx, conn, sql))
	return conn
}

// leaveForApplications fills a disk until applications may write so many more bytes.
func (t *Trial) leaveForApplications(node string, bytes int64) {
	d, err := disk.Look(t.Net.Disk(node).Path)
	t.Must(err)
	t.Must(t.Net.Disk(node).Fill(d.StopMark() + bytes))
}

func (t *Trial) reportsReadOnly(node string, words ...string) {
	t.untilStatus(node, "the status explains it", serveWithin, func(s *proto.StatusResponse) string {
		if why := cluster.Failing(healthcode.DatabasesReadOnly, node)(s); why != "" {
			return why
		}
		return lacks(fmt.Sprint(cluster.Condition(s, healthcode.DatabasesReadOnly, node).Details), words)
	})
}

// spillWithBlockedLeader sorts in parallel workers whose leader can't notice that its client is gone,
// as when it waits for the disk. It returns once the workers have exited.
func (a application) spillWithBlockedLeader() {
	conn := a.session("SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0")
	defer pgsession.CloseSession(conn)
	leader := int(conn.PID())

	// The delay leaves time to stop the leader.
	const sort = "SELECT x.body, y.body FROM e x, e y " +
		"WHERE pg_sleep_until(statement_timestamp() + '2 s') IS NOT NULL ORDER BY x.g + y.g OFFSET 1e9"
	conn.Frontend().SendQuery(&pgproto3.Query{String: sort})
	a.Must(conn.Frontend().Flush())

	const assertWorkers = "DO $$ BEGIN ASSERT (SELECT count(*) FROM pg_stat_activity WHERE leader_pid = %d) = %d; END $$"
	a.gets("", fmt.Sprintf(assertWorkers, leader, 2))
	a.Must(syscall.Kill(leader, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(leader, syscall.SIGCONT) }() // a failover may have killed it

	a.Until("the workers have exited", serveWithin, func(context.Context) string {
		d, err := disk.Look(a.Net.Disk(a.A).Path)
		a.Must(err)
		if d.Free < d.LowMark() {
			a.Must(fmt.Errorf("the workers have left only %d MiB", d.Free>>20))
		}

		if err := a.once(fmt.Sprintf(assertWorkers, leader, 0)); err != nil {
			return err.Error()
		}
		return ""
	})
}

func spillsWithoutEnd(t *Trial) {
	chat := application{t, Client, "chat"}
	other := application{t, Client, "git"}.session("CREATE TABLE t (n int)")
	defer pgsession.CloseSession(other)
	epoch := t.Epoch(t.A)
	chat.gets("", "CREATE TABLE e AS SELECT g, repeat(md5(g::text), 30) body FROM generate_series(1, 10000) g; ANALYZE e")
	const sort = "SELECT x.body, y.body FROM e x, e y ORDER BY x.g + y.g OFFSET 1e9"
	chat.gets(limitExceeded, "SET max_parallel_workers_per_gather = 0; "+sort)

	t.leaveForApplications(t.A, 200<<20) // less than one process may use
	for range 10 {
		var sessions sync.WaitGroup
		for range 3 {
			sessions.Go(func() {
				t.Logf("%v", chat.once("SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0; "+sort))
			})
		}
		sessions.Wait()
		t.Must(pgsession.Execute(t.ctx, other, "INSERT INTO t VALUES (1)"))
	}

	chat.spillWithBlockedLeader()
	t.Must(pgsession.Execute(t.ctx, other, "INSERT INTO t VALUES (1)"))

	t.logs(t.A, "iB of temporary files")
	if line := t.lastLine(t.A, "NOSPACE"); line != "" {
		t.Failf("%s", line)
	}
	t.Logf("%s", t.lastLine(t.A, " of temporary files"))
	t.sameEpoch(epoch)
}

func applicationFillsDisk(t *Trial) {
	chat := application{t, Client, "chat"}
	git := application{t, Client, "git"}
	const (
		small   = "INSERT INTO t VALUES ('')"
		large   = "INSERT INTO t SELECT repeat('x', 1000) FROM generate_series(1, 3000)"
		endless = "DO $$ BEGIN LOOP " + large + "; COMMIT; END LOOP; END $$"
	)
	chat.gets("", "CREATE TABLE t (v text)")
	open := git.session("CREATE TABLE t (v text)")
	defer pgsession.CloseSession(open)
	epoch := t.Epoch(t.A)

	t.Logf("something else fills B's disk for a while")
	t.leaveForApplications(t.B, -50<<20)
	git.gets(readOnly, small)
	if pgsession.Execute(t.ctx, open, small) == nil {
		t.Failf("a session that was open can still write")
	}
	t.reportsReadOnly(t.A, t.B+" has")
	t.Must(t.Net.Disk(t.B).Empty())
	git.gets("", small)

	t.leaveForApplications(t.A, 400<<20)
	chat.gets(readOnly, endless)
	t.reportsReadOnly(t.A, t.A+" has", "database chat has")
	chat.gets(diskFull, "BEGIN READ WRITE; "+large+"; COMMIT")
	t.reportsReadOnly(t.A, "kept growing")
	t.Logf("%s; status: %v", t.freeSpace(), t.shimctl(t.A, "", []string{"status"}))
	git.gets("", "TABLE t")
	t.Writes(VIP)
	t.sameEpoch(epoch)

	t.Armed()
	t.leaveForApplications(t.A, -30<<20) // whatever a checkpoint has freed
	t.leaveForApplications(t.B, -50<<20)
	t.PowerOff(t.A)
	t.Serves(t.B)
	git.gets("", "TABLE t")
	if err := git.once(small); pgsession.SQLState(err) != readOnly {
		t.Failf("a write after the failover: %v", err)
	}
	t.PowerOn(t.A)
	t.Armed()
	t.reportsReadOnly(t.B, "database chat has")
	t.Must(t.shimctl(t.B, "TRUNCATE t;", []string{"database", "psql", "chat"}))
	git.gets("", small)
	chat.gets("", small)
}

func clientsDieWithServer(t *Trial) {
	live := application{t, Client, "chat"}.session("BEGIN")
	defer pgsession.CloseSession(live)
	onB := application{t, t.B, "chat"}
	idle := onB.session("SELECT pg_advisory_lock(1)")
	defer pgsession.CloseSession(idle)
	busy := onB.session("SELECT pg_advisory_lock(2)")
	defer busy.Conn().Close()
	busy.Exec(context.WithoutCancel(t.ctx), "SELECT pg_sleep(600)")

	const freeWithin = 12 * time.Second
	t.Fault("stop", t.B)
	t.Run(freeWithin)
	t.Must(idle.Ping(t.ctx))
	t.Heal("stop", t.B)
	t.Armed()

	began := t.PowerOff(t.B)
	t.Must(application{t, t.A, "chat"}.once("SELECT pg_advisory_lock(1), pg_advisory_lock(2)"))
	took := time.Since(began)
	t.Logf("the locks are free after %v", took)
	if took > freeWithin {
		t.Failf("the limit is %v", freeWithin)
	}
	t.Must(live.Ping(t.ctx))
}
