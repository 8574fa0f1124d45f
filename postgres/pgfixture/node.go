// Package pgfixture starts real PostgreSQL servers for the tests of the packages beside it.
package pgfixture

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
)

// Timeout limits the total time of a test. No test needs 10% of it, except on a busy machine.
const Timeout = 3 * time.Minute

var TestSecrets = postgres.NewSecrets()

// template is a directory with a fresh database's pgdata and data.json, created once: initdb takes
// longer than most tests.
var template struct {
	once sync.Once
	dir  string
	err  error
}

// Main runs a package's tests and removes the template afterwards.
func Main(m *testing.M) {
	code := m.Run()
	testenv.ShortenFileLog()
	if template.dir != "" {
		os.RemoveAll(template.dir)
	}
	os.Exit(code)
}

// Node is one data node's PostgreSQL in its own directory.
type Node struct {
	*pgserver.Server
	T    *testing.T
	Root string
}

func NewConfig(dir string, port, peerPort int) postgres.Config {
	return postgres.Config{
		DataDir:  filepath.Join(dir, "pgdata"),
		StateDir: dir,
		Port:     port,
		Peer:     postgres.HostPort{Host: "127.0.0.1", Port: peerPort},
		Secrets:  TestSecrets,
		TLS:      ClientTLS(),
		Log:      slog.New(slog.DiscardHandler),
	}
}

// NewNode returns a node without a data directory. When the test ends, it stops whatever runs
// there. It makes the test opt-in.
func NewNode(t *testing.T, port, peerPort int, change ...func(*postgres.Config)) *Node {
	t.Helper()
	testenv.Slow(t, "starts PostgreSQL")
	pgtest.Require(t)
	dir := TempDir(t)
	cfg := NewConfig(dir, port, peerPort)
	if testing.Verbose() {
		cfg.Log = slog.New(slog.NewTextHandler(t.Output(), nil)).With("port", port)
	}
	for _, c := range change {
		c(&cfg)
	}
	s, err := pgserver.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	relay(t, s)
	n := &Node{s, t, dir}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), Timeout)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Errorf("close at the end: %v", err)
		}
		if t.Failed() {
			t.Logf("log of the node at port %d: %s", port, s.Process.LogTail(0))
		}
	})
	return n
}

// WithData gives the node a fresh database.
func (n *Node) WithData(ctx context.Context) *Node {
	n.T.Helper()
	template.once.Do(func() { template.dir, template.err = makeTemplate(ctx) })
	Check(n.T, "template", template.err)
	Check(n.T, "directories", n.Dir.Prepare())
	out, err := exec.Command("cp", "-a", filepath.Join(template.dir, "pgdata"), n.Config.DataDir).CombinedOutput()
	if err != nil {
		n.T.Fatalf("copy the template: %v: %s", err, out)
	}
	b, err := os.ReadFile(filepath.Join(template.dir, "postgres", "data.json"))
	Check(n.T, "template's marker", err)
	Check(n.T, "marker", n.Dir.WriteDurably(n.Dir.DataMarkerPath(), b))
	return n
}

func makeTemplate(ctx context.Context) (string, error) {
	dir, err := makeTempDir()
	if err != nil {
		return dir, err
	}
	s, err := pgserver.New(NewConfig(dir, 1, 2))
	if err != nil {
		return dir, err
	}
	return dir, errors.Join(s.InitDB(ctx), s.Close(ctx))
}

// StartPrimary starts and promotes a node, alone, for the given epoch.
func (n *Node) StartPrimary(ctx context.Context, epoch uint64) {
	n.T.Helper()
	Check(n.T, "start", n.Start(ctx, nil))
	n.MakePrimary(ctx, epoch)
}

// MakePrimary promotes a running node and lets its commits through.
func (n *Node) MakePrimary(ctx context.Context, epoch uint64) {
	n.T.Helper()
	_, err := n.Freeze(ctx)
	Check(n.T, "freeze", err)
	timeline, _, err := n.Promote(ctx, epoch)
	Check(n.T, "promote", err)
	Check(n.T, "connect solo", n.ConnectSolo(ctx))
	Check(n.T, "epoch", n.CommitEpoch(ctx, epoch, "n", timeline))
	Check(n.T, "slot", n.EnsureSlot(ctx))
}

// Pair returns a primary in epoch 1, and a standby that must acknowledge every commit.
func Pair(t *testing.T, ctx context.Context, change ...func(*postgres.Config)) (a, b *Node) {
	t.Helper()
	portA, portB := testenv.Port(t), testenv.Port(t)
	a, b = NewNode(t, portA, portB, change...).WithData(ctx), NewNode(t, portB, portA, change...)
	a.StartPrimary(ctx, 1)
	Check(t, "clone", b.Clone(ctx, "", nil))
	Check(t, "start standby", b.Start(ctx, nil))
	Check(t, "follow", b.Follow(ctx))
	Check(t, "disconnect solo", a.DisconnectSolo(ctx))
	_, err := a.ProveSync(ctx)
	Check(t, "prove synchronous", err)
	return a, b
}

// Session opens a superuser session on a database, with synchronous commits.
func (n *Node) Session(ctx context.Context, database string) *pgconn.PgConn {
	n.T.Helper()
	conn, err := n.Process.Connect(ctx, database, "on")
	Check(n.T, "session", err)
	n.T.Cleanup(func() { pgsession.CloseSession(conn) })
	Check(n.T, "search path", pgsession.Execute(ctx, conn, `SET search_path = public`))
	return conn
}

// SQL runs statements in a new session.
func (n *Node) SQL(ctx context.Context, text string) {
	n.T.Helper()
	Check(n.T, text, pgsession.Execute(ctx, n.Session(ctx, postgres.Database), text))
}

// Value runs a query in a new session, and returns the single value as text.
func (n *Node) Value(ctx context.Context, query string) string {
	n.T.Helper()
	conn := n.Session(ctx, postgres.Database)
	defer pgsession.CloseSession(conn)
	return Value(n.T, ctx, conn, query)
}

// Background runs a statement in a new session, and delivers its result.
func (n *Node) Background(ctx context.Context, text string) <-chan error {
	n.T.Helper()
	conn := n.Session(ctx, postgres.Database)
	result := make(chan error, 1)
	go func() {
		err := pgsession.Execute(ctx, conn, text)
		switch w := pgsession.Warning(conn); {
		case w != "" && err == nil:
			err = fmt.Errorf("done, but: %s", w)
		case w != "":
			err = fmt.Errorf("%w, and: %s", err, w)
		}
		result <- err
	}()
	return result
}

// Backend returns the process ID of a server process of the given type.
func (n *Node) Backend(ctx context.Context, kind string) int {
	n.T.Helper()
	var pid int
	conn := n.Session(ctx, "postgres")
	testenv.Until(n.T, "a "+kind, func() bool {
		_, err := pgsession.QueryJSON(ctx, conn,
			`SELECT to_json(min(pid)) FROM pg_stat_activity WHERE backend_type = '`+kind+`'`, &pid)
		Check(n.T, "find "+kind, err)
		return pid != 0
	})
	return pid
}

func (n *Node) MustObserve(ctx context.Context) postgres.Observation {
	n.T.Helper()
	o, err := n.Observe(ctx)
	Check(n.T, "observe", err)
	return o
}

// AwaitStreaming waits until the node follows its primary.
func (n *Node) AwaitStreaming(ctx context.Context) {
	n.T.Helper()
	testenv.Until(n.T, "streaming", func() bool { return n.MustObserve(ctx).WalReceiver.Status == "streaming" })
}

// AwaitReplayed waits until a standby has replayed up to a position.
func (n *Node) AwaitReplayed(ctx context.Context, lsn record.LSN) {
	n.T.Helper()
	testenv.Until(n.T, "replay", func() bool { return n.MustObserve(ctx).ReplayLSN >= lsn })
}

// StartPlain runs the node's data directory as a primary with changeable settings: PostgreSQL
// without kineshim's precautions.
func (n *Node) StartPlain(ctx context.Context, settings ...string) {
	n.T.Helper()
	Check(n.T, "directories", n.Dir.Prepare())
	Check(n.T, "configuration", n.Conf.WriteAll())
	Check(n.T, "leftovers", n.Process.RemoveLeftovers(ctx))
	args := []string{
		"-D", n.Config.DataDir, "-c", "hba_file=" + n.Conf.HBAPath(), "-c", "listen_addresses=", "-c", "wal_log_hints=on",
		"-c", fmt.Sprintf("port=%d", n.Config.Port), "-c", "unix_socket_directories=" + n.Config.SocketDir,
	}
	for _, s := range settings {
		args = append(args, "-c", s)
	}
	c, err := n.Process.StartChild(n.Runner.Command(syscall.SIGQUIT, "postgres", args...))
	Check(n.T, "start plain", err)
	Check(n.T, "start plain", n.Process.AwaitSession(ctx, c, Timeout, func(string, uint64, uint64) {}))
}

// AwaitWaitingCommit waits until a commit waits for synchronous replication.
func (n *Node) AwaitWaitingCommit(ctx context.Context) {
	n.T.Helper()
	conn := n.Session(ctx, "postgres")
	testenv.Until(n.T, "a waiting commit", func() bool {
		return Value(n.T, ctx, conn, `SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`) != "0"
	})
}

func (n *Node) MustProcesses() []postmaster.Process {
	n.T.Helper()
	found, err := n.Process.Processes()
	Check(n.T, "processes", err)
	return found
}
