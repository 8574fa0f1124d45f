package e2e

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/pgwire"
	"kineshim/proto"
	"kineshim/testkit/testenv"
	"kineshim/testkit/wait"
)

const (
	// kubernetesTimeout is the time within which Kubernetes' leaders must renew their leases.
	kubernetesTimeout = 10 * time.Second
	// offendWithin is how long a bug may take to exhaust its resource on a busy machine.
	offendWithin = 5 * time.Minute
)

// bugs are ordinary bugs of applications, by database. Each returns when a session fails.
var bugs = map[string]func(context.Context, *neighbors, string) error{
	"jobs": leakLocks, "batch": overflowLocks, "chat": stopListening,
}

// leakLocks takes a lock for each job of a backlog, and ignores errors.
func leakLocks(ctx context.Context, n *neighbors, database string) error {
	return n.repeat(ctx, database, func(i int) string {
		return fmt.Sprintf("SELECT count(pg_advisory_lock(%d, n)), pg_sleep(0.01) FROM generate_series(1, 500) n", i)
	})
}

// overflowLocks retries a transaction that needs more locks than there are.
func overflowLocks(ctx context.Context, n *neighbors, database string) error {
	return n.repeat(ctx, database, func(int) string {
		return `DO $$ BEGIN FOR i IN 1..1000 LOOP
			PERFORM pg_advisory_xact_lock(i, n) FROM generate_series(1, 500) n;
			PERFORM pg_sleep(0.01);
		END LOOP; END $$`
	})
}

// stopListening sends notifications to a listener that doesn't read them.
func stopListening(ctx context.Context, n *neighbors, database string) error {
	listener, err := n.connect(ctx, database)
	if err != nil {
		return err
	}
	defer listener.Close(ctx)
	if _, err := listener.Exec(ctx, "LISTEN events").ReadAll(); err != nil {
		return err
	}

	return n.repeat(ctx, database, func(int) string {
		return "SELECT count(pg_notify('events', n || repeat('x', 7000))) FROM generate_series(1, 200) n"
	})
}

// neighbors is a cluster with the healthy database wiki, and one for each bug.
type neighbors struct {
	*rig
	// hosts lists both servers, of which only the primary accepts connections.
	hosts []string
}

func startNeighbors(t *testing.T) *neighbors {
	password := secretFile(t, "long-password")
	entries := []string{"{name: wiki, password_file: " + password + "}"}
	for _, database := range slices.Sorted(maps.Keys(bugs)) {
		entries = append(entries, fmt.Sprintf("{name: %s, password_file: %s, connections: 10}", database, password))
	}

	n := new(neighbors)
	n.rig, _ = ownCluster(t, func(o *cluster.Options) {
		o.Extra = map[string]string{}
		for _, node := range cluster.DataNodes {
			host := fmt.Sprintf("127.0.0.1:%d", testenv.Port(t))
			n.hosts = append(n.hosts, host)
			o.Extra[node] = fmt.Sprintf("applications: {listen: ['%s'], accept_plain_text: true, databases: [%s]}\n",
				host, strings.Join(entries, ", "))
		}
	})
	return n
}

func (n *neighbors) connect(ctx context.Context, database string) (*pgconn.PgConn, error) {
	return pgconn.Connect(ctx,
		fmt.Sprintf("postgres://%s:long-password@%s/%[1]s?sslmode=disable", database, strings.Join(n.hosts, ",")))
}

// repeat runs statements in one session, until that is closed.
func (n *neighbors) repeat(ctx context.Context, database string, statement func(i int) string) error {
	conn, err := n.connect(ctx, database)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)

	for i := 0; !conn.IsClosed() && ctx.Err() == nil; i++ {
		if _, err = conn.Exec(ctx, statement(i)).ReadAll(); err != nil {
			wait.For(ctx, 100*time.Millisecond)
		}
	}
	return err
}

// useWiki writes for a while in sessions that must stay open, and returns the number of rows. A statement
// may fail in the moment in which the lock table is full.
func useWiki(t *testing.T, sessions []*pgconn.PgConn, duration time.Duration) (rows int) {
	t.Helper()
	failed := 0
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		conn := sessions[(rows+failed)%len(sessions)]
		_, err := conn.Exec(t.Context(), "INSERT INTO pages VALUES (now()); NOTIFY edits").ReadAll()
		if err == nil {
			rows++
			continue
		}
		if conn.IsClosed() || !pgwire.IsOutOfMemory(err) {
			t.Fatalf("the healthy application, after %d rows: %v", rows, err)
		}
		failed++
	}

	t.Logf("in %v, the healthy application wrote %d rows; %d statements found the lock table full", duration, rows, failed)
	if failed > rows/10 {
		t.Error("over a tenth of its statements failed")
	}
	return rows
}

// openWiki opens a pool of sessions, which listen too.
func (n *neighbors) openWiki(t *testing.T) (sessions []*pgconn.PgConn) {
	for range 3 {
		n.eventually(t, "connect to wiki", func(ctx context.Context) error {
			conn, err := n.connect(ctx, "wiki")
			if err != nil {
				return err
			}
			t.Cleanup(func() { conn.Close(context.Background()) })

			_, err = conn.Exec(ctx, "CREATE TABLE IF NOT EXISTS pages (at timestamptz); LISTEN edits").ReadAll()
			if err == nil {
				sessions = append(sessions, conn)
			}
			return err
		})
	}
	return sessions
}

// requireOffendersNamed waits until the status and the history name each misbehaving database.
func (n *neighbors) requireOffendersNamed(t *testing.T, primary string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), offendWithin)
	defer cancel()
	must(t, n.WaitStatus(ctx, primary, "the offenders are named", func(s *proto.StatusResponse) string {
		disconnected := cluster.Condition(s, healthcode.DatabaseDisconnected, n.Name(primary)).Summary
		for database := range bugs {
			if !strings.Contains(disconnected, "Database "+database) {
				return "the status doesn't name " + database
			}
		}
		if strings.Contains(disconnected, "wiki") {
			return disconnected
		}
		return cluster.Failing(healthcode.DatabaseRefused, n.Name(primary))(s)
	}))

	for database := range bugs {
		n.eventually(t, "the history names "+database, func(ctx context.Context) error {
			return prints(n.shimctlCommand(ctx, primary, "history"), 0, "disconnected database "+database)
		})
	}

	status, err := n.Status(ctx, primary)
	must(t, err)
	t.Log(strings.Join(cluster.Condition(status, healthcode.DatabaseDisconnected, n.Name(primary)).Details, "\n"))
}

// KINESHIM_DURATION=20m sets how long the applications run. The primary's machine fails halfway.
func TestApplications_MisbehavingOnesStopNobodyElse(t *testing.T) {
	testenv.Long(t, "cluster-test")
	duration := time.Minute
	if text := os.Getenv("KINESHIM_DURATION"); text != "" {
		var err error
		duration, err = time.ParseDuration(text)
		must(t, err)
	}

	n := startNeighbors(t)
	first := n.primary(t)
	survivor := cluster.Other(first)

	// Kubernetes on the other machine fails with it. Its requests are forwarded first, and then served locally.
	endpoints := []audit.Endpoint{n.clients.Endpoint(survivor)}
	work := n.startLoadOf(t, audit.Load{
		Workers: 8, Think: 100 * time.Millisecond, Endpoints: endpoints, Renewers: endpoints,
		Timeout: kubernetesTimeout, Duration: duration + time.Hour,
	})
	sessions := n.openWiki(t)

	ctx, stopBugs := context.WithCancel(t.Context())
	var misbehaving sync.WaitGroup
	defer misbehaving.Wait()
	defer stopBugs()
	for database, bug := range bugs {
		misbehaving.Go(func() {
			for ; ctx.Err() == nil; wait.For(ctx, time.Second) {
				_ = bug(ctx, n, database) // it reconnects after any error
			}
		})
	}

	rows := useWiki(t, sessions, duration/2)
	n.requireOffendersNamed(t, first)
	n.waitArmed(t)
	for _, conn := range sessions {
		must(t, conn.Ping(t.Context()))
	}

	must(t, n.KillNode(first))
	work.waitWrite(t, survivor, failoverWithin)
	sessions = n.openWiki(t)
	n.start(t, first)
	rows += useWiki(t, sessions, duration/2)
	n.requireOffendersNamed(t, survivor)
	stopBugs()
	misbehaving.Wait()

	stored, err := sessions[0].Exec(t.Context(), "SELECT count(*) FROM pages").ReadAll()
	must(t, err)
	if got := string(stored[0].Rows[0][0]); got != fmt.Sprint(rows) {
		t.Errorf("the healthy application has %s of %d rows", got, rows)
	}

	n.waitArmed(t)
	must(t, work.Halt())
	wrong, epochs := work.Gates()
	t.Logf("primaries by epoch: %v; %s", epochs, audit.Summarize(work.Entries()))
	for _, violation := range append(wrong, work.Check(t.Context())...) {
		t.Error(violation)
	}
	if len(epochs) != 2 {
		t.Errorf("the primaries by epoch are %v; want one failover", epochs)
	}
	if i := slices.IndexFunc(work.Entries(), func(e audit.Entry) bool { return e.Code != "" }); i >= 0 {
		t.Errorf("a request of Kubernetes failed: %s", &work.Entries()[i])
	}
	if prints(n.shimctlCommand(t.Context(), survivor, "history"), 0, "restarted the datastore's engine") == nil {
		t.Error("the engine was restarted")
	}
}

func TestHistory_HasEachRestartOfTheEngine(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	r, ctx := ownCluster(t, func(o *cluster.Options) { o.Engine = "" })
	primary := r.primary(t)

	_, err := r.Query(ctx, primary, "SELECT count(pg_terminate_backend(pid)) FROM pg_locks WHERE locktype = 'advisory'")
	must(t, err)
	for _, node := range cluster.DataNodes {
		r.eventually(t, "the history on "+node, func(ctx context.Context) error {
			return prints(r.shimctlCommand(ctx, node, "history"), 0, "restarted the datastore's engine", "57P01")
		})
	}
}
