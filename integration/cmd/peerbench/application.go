package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/prometheus/procfs"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/wait"
)

// opApplication measures what kineshim adds to an application's use of PostgreSQL.
const opApplication = "application"

const (
	// statementsPerSecond are sent for applicationWindow, in each measurement.
	statementsPerSecond = 100
	applicationWindow   = 10 * time.Second
	applicationCount    = statementsPerSecond * int(applicationWindow/time.Second)

	// applicationLogin names the database, its user and its password.
	applicationLogin = "dbname=shop user=shop password=" + applicationPassword + " sslmode=disable"
	// applicationPassword protects a temporary database on loopback.
	applicationPassword = "correct-horse"
	applicationConfig   = "applications: {listen: ['%s'], accept_plain_text: true, " +
		"databases: [{name: shop, password_file: %q}]}\n"
)

// application is a cluster with a database, and two sessions in it.
type application struct {
	*shim
	// system is the name of the contestant whose version and settings the cluster has.
	system string
	// proxies are the addresses for applications, by node.
	proxies map[string]string
	primary string
	// proxied goes through kineshim, and direct to PostgreSQL's Unix socket.
	proxied, direct *pgconn.PgConn
}

// eachApplication measures each kineshim in turn. Each gets a new cluster, because a database changes
// PostgreSQL's memory sizes, and so the other results.
func (b *bench) eachApplication(ctx context.Context, op string, measure func(*application) error) error {
	for _, c := range b.contestants {
		like, ok := c.system.(*shim)
		if !ok || c.name == withBackup {
			continue
		}

		a := &application{shim: &shim{binaries: like.binaries, settings: like.settings}, system: c.name}
		if err := errors.Join(a.run(ctx, filepath.Join(b.dir, c.name+"-"+op), measure), a.close()); err != nil {
			return fmt.Errorf("%s: %s: %w", c.name, op, err)
		}
	}
	return nil
}

func (a *application) run(ctx context.Context, dir string, measure func(*application) error) error {
	if err := a.create(ctx, dir); err != nil {
		return err
	}
	if err := a.openSessions(ctx); err != nil {
		return err
	}
	return measure(a)
}

func (b *bench) runApplication(ctx context.Context, a *application) error {
	if err := b.compareCPU(ctx, a); err != nil {
		return err
	}
	if err := b.compareLatency(ctx, a, "select", "SELECT 1"); err != nil {
		return err
	}
	return b.compareLatency(ctx, a, "insert", "INSERT INTO sold VALUES (1)")
}

// create starts the cluster. Call close even after an error.
func (a *application) create(ctx context.Context, dir string) error {
	passwordFile := dir + ".password" // a cluster's directory must be empty
	if err := os.WriteFile(passwordFile, []byte(applicationPassword), 0o600); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	addresses, err := freeAddresses(len(cluster.DataNodes))
	if err != nil {
		return err
	}

	a.proxies, a.extra = map[string]string{}, map[string]string{}
	for i, node := range cluster.DataNodes {
		a.proxies[node] = addresses[i]
		a.extra[node] = fmt.Sprintf(applicationConfig, addresses[i], passwordFile)
	}
	return a.start(ctx, dir)
}

func (a *application) openSessions(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	if a.primary, err = a.c.WaitPrimary(ctx); err != nil {
		return err
	}

	host, port, err := net.SplitHostPort(a.proxies[a.primary])
	if err != nil {
		return err
	}
	err = wait.Until(ctx, "the database exists", func() string {
		conn, err := pgconn.Connect(ctx, fmt.Sprintf("host=%s port=%s %s", host, port, applicationLogin))
		if err != nil {
			return err.Error()
		}
		a.proxied = conn
		return ""
	})
	if err != nil {
		return err
	}

	superuser, err := a.c.SuperuserDSN(a.primary)
	if err != nil {
		return err
	}
	if a.direct, err = pgconn.Connect(ctx, superuser+" "+applicationLogin); err != nil { // later keywords win
		return err
	}
	return pgsession.Execute(ctx, a.proxied, "CREATE TABLE sold (n int)")
}

func (a *application) close() error {
	for _, conn := range []*pgconn.PgConn{a.proxied, a.direct} {
		if conn != nil {
			pgsession.CloseSession(conn)
		}
	}
	if a.c == nil {
		return nil
	}
	return a.shim.close()
}

// compareCPU reports the CPU time of kineshim's sessions beside that of the application's.
func (b *bench) compareCPU(ctx context.Context, a *application) error {
	before, err := a.sessionsCPU(ctx)
	if err != nil {
		return err
	}
	if _, err := sendInTurn(ctx, "SELECT 1", a.proxied); err != nil {
		return err
	}
	after, err := a.sessionsCPU(ctx)
	if err != nil {
		return err
	}

	const own, theirs = "kineshim's sessions", "the application's session"
	used := map[string]time.Duration{}
	for pid, total := range after {
		owner := own
		if pid == int(a.proxied.PID()) {
			owner = theirs
		}
		used[owner] += total - before[pid]
	}

	r := a.result(ctx, "cpu")
	r.setCPU(used, float64(applicationCount))
	return b.reportApplication(r, fmt.Sprintf("CPU µs per SELECT: %s %.0f, %s %.0f (%.2f×)",
		own, r.Processes[own], theirs, r.Processes[theirs], r.Processes[own]/r.Processes[theirs]))
}

// sessionsCPU returns the CPU time of the proxied session and of kineshim's own, by PID. It reads the
// scheduler's statistics, because the ticks of program.CPU are too coarse.
func (a *application) sessionsCPU(ctx context.Context) (map[int]time.Duration, error) {
	conn, err := a.connect(ctx, a.primary)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)

	const ownSessions = `SELECT array_agg(pid) FROM pg_stat_activity
		WHERE backend_type = 'client backend' AND usename = current_user AND pid <> pg_backend_pid()`
	var pids []int
	if err := conn.QueryRow(ctx, ownSessions).Scan(&pids); err != nil {
		return nil, fmt.Errorf("list kineshim's sessions: %w", err)
	}

	proxied := int(a.proxied.PID())
	used := map[int]time.Duration{}
	for _, pid := range append(pids, proxied) {
		used[pid], err = scheduledFor(pid)
		if err != nil && pid == proxied { // one of kineshim's short sessions may have exited
			return nil, err
		}
	}
	return used, nil
}

// scheduledFor returns the CPU time of a process with one thread.
func scheduledFor(pid int) (time.Duration, error) {
	proc, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	stat, err := proc.Schedstat()
	return time.Duration(stat.RunningNanoseconds), err
}

// compareLatency reports a statement's latency through the proxy beside a direct connection.
func (b *bench) compareLatency(ctx context.Context, a *application, name, sql string) error {
	latencies, err := sendInTurn(ctx, sql, a.proxied, a.direct)
	if err != nil {
		return err
	}

	proxied, direct := a.result(ctx, name+"-proxied"), a.result(ctx, name+"-direct")
	proxied.Latency, direct.Latency = benchmark.SpreadOf(latencies[0]), benchmark.SpreadOf(latencies[1])
	if err := b.enc.Encode(direct); err != nil {
		return err
	}

	with, without := proxied.Latency, direct.Latency
	return b.reportApplication(proxied, fmt.Sprintf("%s, p50/p99 in ms: proxied %.2f/%.2f, direct %.2f/%.2f (p50 %.2f×)",
		name, with.P50, with.P99, without.P50, without.P99, with.P50/without.P50))
}

// sendInTurn sends applicationCount statements, to one session after the other, so that all see the same
// noise. It returns each session's latencies in milliseconds.
func sendInTurn(ctx context.Context, sql string, sessions ...*pgconn.PgConn) ([][]float64, error) {
	due := time.NewTicker(time.Second / statementsPerSecond)
	defer due.Stop()

	latencies := make([][]float64, len(sessions))
	for n := range applicationCount {
		<-due.C
		turn := n % len(sessions)
		began := time.Now()
		if err := pgsession.Execute(ctx, sessions[turn], sql); err != nil {
			return nil, fmt.Errorf("%s: %w", sql, err)
		}
		latencies[turn] = append(latencies[turn], benchmark.Milliseconds(time.Since(began)))
	}
	return latencies, nil
}

func (a *application) result(ctx context.Context, what string) result {
	return result{System: a.system, Op: opApplication + "-" + what, Workers: 1, Rate: statementsPerSecond,
		Amiss: a.problem(ctx)}
}

func (b *bench) reportApplication(r result, summary string) error {
	if r.Amiss != "" {
		summary += "  DOES NOT COUNT: " + r.Amiss
	}
	fmt.Fprintf(b.out, "%-10s %s, %s\n", r.System, opApplication, summary)
	return b.enc.Encode(r)
}
