package applications

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/disk"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/netio/pgwire"
	"kineshim/internal/process/loglimit"
	"kineshim/postgres"
	"kineshim/postgres/admin"
	"kineshim/postgres/pgfixture"
	"kineshim/postgres/pgproxy"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/pgshared"
	"kineshim/testkit/testenv"
)

func TestMain(m *testing.M) { pgfixture.Main(m) }

const (
	sharedPassword = "a password"
	// tableSize is that of both lock tables.
	tableSize = 64 * postgres.DefaultMaxConnections
	// bystanderLocks are held by the database that is never at fault.
	bystanderLocks = 10
	// lockAll fails when the lock table is full, and keeps its locks.
	lockAll = "SELECT count(pg_advisory_lock(n)) FROM generate_series(1, 1000000) n"
)

func lock(count int) string {
	return fmt.Sprintf("SELECT count(pg_advisory_lock_shared(n)) FROM generate_series(1, %d) n", count)
}

// startSharedServer returns a primary with the databases jobs and wiki.
func startSharedServer(t *testing.T) *pgfixture.Node {
	ctx := pgfixture.Context(t)
	var all []postgres.Application
	for _, name := range []string{"jobs", "wiki"} {
		all = append(all, postgres.Application{Database: name, User: name, Connections: 20})
	}

	node := pgfixture.NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) {
		c.Applications = all
		c.Settings = map[string]string{"max_pred_locks_per_page": "1000", "max_pred_locks_per_relation": "100000"}
	}).WithData(ctx)
	node.StartPrimary(ctx, 1)
	for _, a := range all {
		pgfixture.Check(t, "create", node.EnsureApplication(ctx, a, sharedPassword))
	}
	return node
}

// sharedRig is a guard with a relay of its own. The test runs its checks.
type sharedRig struct {
	*sharedGuard
	t       *testing.T
	node    *pgfixture.Node
	port    int
	history []string
}

func newSharedRig(t *testing.T, node *pgfixture.Node) *sharedRig {
	log := slog.New(slog.DiscardHandler)
	relay, err := pgproxy.New(pgproxy.Config{
		Gate: pgproxy.Always{}, Log: log, Socket: node.SocketPath(), MaxConnections: 100, Committed: node.AwaitCommitted,
		Accounts: []pgproxy.Account{{Database: "jobs", User: "jobs"}, {Database: "wiki", User: "wiki"}},
	})
	pgfixture.Check(t, "relay", err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	pgfixture.Check(t, "listen", err)
	var running sync.WaitGroup
	running.Go(func() { _ = relay.Run(t.Context(), []net.Listener{listener}) }) // it returns nil

	r := &sharedRig{t: t, node: node, port: listener.Addr().(*net.TCPAddr).Port}
	r.sharedGuard = &sharedGuard{
		meter: &pgshared.Meter{Process: node.Process}, relay: relay, log: log, logLimit: loglimit.New(loglimit.EveryMinute),
		disk:      func() disk.State { return disk.Of(fsutil.Usage{Total: 1 << 30, Free: 1 << 20}) },
		offenders: &offenders{record: func(_ health.Code, summary string) { r.history = append(r.history, summary) }},
	}
	t.Cleanup(func() {
		running.Wait()
		r.meter.Close()
	})

	r.awaitRelease()
	return r
}

// awaitRelease waits until the processes of closed sessions have released their locks.
func (r *sharedRig) awaitRelease() {
	r.t.Helper()
	testenv.Eventually(r.t, "the locks are released", func() error {
		if err := r.meter.Connect(r.t.Context()); err != nil {
			return err
		}
		usage, err := r.meter.Measure(r.t.Context())
		for pid, count := range usage.Locks.BySession {
			if count > 2*bystanderLocks {
				return fmt.Errorf("session %d has %d", pid, count)
			}
		}
		return err
	})
}

func (r *sharedRig) isFree(locks int) bool {
	fit, err := r.meter.LocksFit(r.t.Context(), locks)
	pgfixture.Check(r.t, "probe", err)
	return fit
}

func (r *sharedRig) connect(database, application string) (*pgconn.PgConn, error) {
	return pgsession.Connect(r.t.Context(), "127.0.0.1", r.port, database, sharedPassword, database,
		map[string]string{"application_name": application})
}

// session returns a session in which the statements have succeeded.
func (r *sharedRig) session(database, sql string) *pgconn.PgConn {
	r.t.Helper()
	conn, err := r.connect(database, "test")
	pgfixture.Check(r.t, "connect", err)
	r.t.Cleanup(func() { pgsession.CloseSession(conn) })
	r.exec(conn, sql)
	return conn
}

func (r *sharedRig) exec(conn *pgconn.PgConn, sql string) {
	r.t.Helper()
	pgfixture.Check(r.t, sql, pgsession.Execute(r.t.Context(), conn, sql))
}

func (r *sharedRig) overflow(conn *pgconn.PgConn, sql string) {
	r.t.Helper()
	if err := pgsession.Execute(r.t.Context(), conn, sql); !pgwire.IsOutOfMemory(err) {
		r.t.Fatalf("%s: %v; want a full table", sql, err)
	}
}

func (r *sharedRig) checkRepeatedly() {
	for range maxBlindChecks {
		r.noteOutcome(r.check(r.t.Context(), true))
	}
}

// expectBlamed checks until the history has an entry, which must be the only one.
func (r *sharedRig) expectBlamed(text string, closed ...*pgconn.PgConn) {
	r.t.Helper()
	testenv.Until(r.t, "an entry in the history", func() bool {
		r.checkRepeatedly()
		return len(r.history) > 0
	})
	if len(r.history) != 1 || !strings.Contains(r.history[0], text) {
		r.t.Errorf("the history is %q; want %q", r.history, text)
	}

	for _, conn := range closed {
		if conn.Ping(r.t.Context()) == nil {
			r.t.Errorf("session %d is still open", conn.PID())
		}
	}
	r.awaitRelease()
}

func (r *sharedRig) expectNobodyBlamed() {
	r.t.Helper()
	r.checkRepeatedly()
	if len(r.history) > 0 {
		r.t.Errorf("the history is %q", r.history)
	}
}

func TestSharedGuard_DisconnectsOnlyTheOffender(t *testing.T) {
	node := startSharedServer(t)
	for _, scenario := range []struct {
		name string
		run  func(*sharedRig)
	}{
		{"many locks that fit", manyLocksFit},
		{"one session, twice", sessionFillsLockTableTwice},
		{"a pool that stays just below the limit", poolNearlyFillsLockTable},
		{"transactions that overflow", transactionsOverflow},
		{"a dump", dumpFillsLockTable},
		{"predicate locks", predicateLocksFill},
		{"a listener that doesn't read", listenerDoesNotRead},
		{"a listener in a transaction", listenerInTransaction},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			r := newSharedRig(t, node)
			bystander := r.session("wiki", "BEGIN; "+lock(bystanderLocks))
			scenario.run(r)
			r.exec(bystander, "SELECT txid_current(); COMMIT")
		})
	}

	t.Run("activity", func(t *testing.T) {
		r := newSharedRig(t, node)
		r.session("jobs", "BEGIN; SELECT txid_current()")
		r.session("wiki", "BEGIN")
		testenv.Until(t, "only jobs has written", func() bool {
			all, err := node.DatabaseUsages(t.Context())
			pgfixture.Check(t, "measure", err)
			return len(all) == 2 && !slices.ContainsFunc(all, func(d admin.DatabaseUsage) bool {
				return !d.Active || d.HasWritten != (d.Name == "jobs")
			})
		})
	})

	t.Run("the guard has lost its session", func(t *testing.T) {
		r := newSharedRig(t, node)
		r.meter.Close()
		worker := r.session("jobs", "")
		testenv.Until(t, "the table stays full", func() bool {
			r.overflow(worker, lockAll)
			r.checkRepeatedly()
			r.meter.Close()
			return len(r.history) > 0
		})
		if worker.Ping(t.Context()) == nil {
			t.Error("the worker is still connected")
		}
	})
}

func manyLocksFit(r *sharedRig) {
	r.session("jobs", lock(tableSize))
	r.expectNobodyBlamed()
}

func sessionFillsLockTableTwice(r *sharedRig) {
	idle, worker := r.session("jobs", ""), r.session("jobs", "")
	r.overflow(worker, lockAll)
	r.expectBlamed("database jobs: it filled PostgreSQL's lock table", idle, worker)

	worker = r.session("jobs", "")
	r.overflow(worker, lockAll)
	r.expectBlamed("database jobs", worker)
	_, err := r.connect("jobs", "test")
	if !strings.Contains(fmt.Sprint(err), "because it filled PostgreSQL's lock table") {
		r.t.Errorf("after a repeat, connect() = %v", err)
	}

	operator, err := r.connect("jobs", pgproxy.Maintenance)
	pgfixture.Check(r.t, "connect as the operator", err)
	pgsession.CloseSession(operator)
	r.session("wiki", "")
}

// The pool gets no error itself.
func poolNearlyFillsLockTable(r *sharedRig) {
	pool := []*pgconn.PgConn{r.session("jobs", ""), r.session("jobs", ""), r.session("jobs", "")}
	const step = tableSize / spareShare / 4
	for i := 0; r.isFree(2 * step); i++ {
		r.exec(pool[i%len(pool)],
			fmt.Sprintf("SELECT count(pg_advisory_lock(%d, n)) FROM generate_series(1, %d) n", i, step))
	}
	r.expectBlamed("database jobs", pool...)
}

// The table is never full when the guard looks.
func transactionsOverflow(r *sharedRig) {
	holder, worker := r.session("jobs", lock(tableSize*2/3)), r.session("jobs", "")
	testenv.Until(r.t, "the database is disconnected", func() bool {
		r.overflow(worker, "SELECT count(pg_advisory_xact_lock(-n)) FROM generate_series(1, 1000000) n")
		r.checkRepeatedly()
		return len(r.history) > 0
	})
	r.expectBlamed("database jobs", holder, worker)
}

// Like a dump, this session is in the application's database, and doesn't use the relay.
func dumpFillsLockTable(r *sharedRig) {
	application := r.session("jobs", lock(100))
	dump, err := r.node.Process.Connect(r.t.Context(), "jobs", "on")
	pgfixture.Check(r.t, "connect", err)
	defer pgsession.CloseSession(dump)

	r.overflow(dump, "SELECT count(pg_advisory_lock(-n)) FROM generate_series(1, 1000000) n")
	r.expectNobodyBlamed()
	r.exec(dump, "SELECT pg_advisory_unlock_all()")
	r.exec(application, "SELECT 1")
}

// The server's settings keep PostgreSQL from merging the rows' locks.
func predicateLocksFill(r *sharedRig) {
	worker := r.session("jobs", "CREATE TABLE t AS SELECT generate_series(1, 20000) n; CREATE INDEX ON t (n)")
	r.exec(worker, "SET enable_seqscan = off; SET enable_indexonlyscan = off")
	r.exec(worker, "BEGIN ISOLATION LEVEL SERIALIZABLE")

	r.exec(worker, fmt.Sprintf("SELECT sum(n) FROM t WHERE n <= %d", tableSize/2))
	r.expectNobodyBlamed()
	r.exec(worker, fmt.Sprintf("SELECT sum(n) FROM t WHERE n <= %d", tableSize))
	r.expectBlamed("database jobs: it filled PostgreSQL's table of predicate locks", worker)
}

// notify sends 7 MB.
const notify = "SELECT count(pg_notify('events', n || repeat('x', 7000))) FROM generate_series(1, 1000) n"

// floodUntilBlamed sends notifications until the guard acts.
func (r *sharedRig) floodUntilBlamed(sender *pgconn.PgConn) {
	r.t.Helper()
	testenv.Until(r.t, "the listener is blamed", func() bool {
		r.exec(sender, notify)
		r.checkRepeatedly()
		return len(r.history) > 0
	})
}

func (r *sharedRig) expectQueueFreed() {
	r.t.Helper()
	testenv.Until(r.t, "the queue's files are deleted", func() bool {
		r.checkRepeatedly()
		sizes, err := pgshared.DirectorySizes(r.node.Config.DataDir)
		pgfixture.Check(r.t, "measure", err)
		return sizes["pg_notify"] < 1<<20
	})
}

func listenerDoesNotRead(r *sharedRig) {
	healthy := r.session("wiki", "LISTEN events")
	r.session("jobs", "DO $$ BEGIN LISTEN events; END $$")
	sender := r.session("jobs", "")

	r.floodUntilBlamed(sender)
	r.expectBlamed("database jobs: it filled PostgreSQL's notification queue", sender)
	r.expectQueueFreed()
	r.exec(healthy, "SELECT 1")
}

// The notifications are another database's.
func listenerInTransaction(r *sharedRig) {
	listener := r.session("jobs", "LISTEN other")
	r.exec(listener, "BEGIN")
	sender := r.session("wiki", "")

	r.floodUntilBlamed(sender)
	r.expectBlamed("database jobs", listener)
	r.expectQueueFreed()
	r.exec(sender, notify)
}
