package pgupgrade

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/pki"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgproxy"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
)

// The directories with PostgreSQL's programs of the old and the new version; "": the installed one.
// See scripts/postgres-upgrade-test.sh.
var (
	fromBin = os.Getenv("KINESHIM_PG_FROM")
	toBin   = os.Getenv("KINESHIM_PG_TO")
)

// waitFor limits the total time of a test. On a machine that is busy with other things, initdb
// alone takes more than a minute.
const waitFor = 10 * time.Minute

// peerName is the primary's name in its cluster.
const peerName = "pg.kineshim.internal"

var (
	secrets   = postgres.NewSecrets()
	authority = sync.OnceValue(func() *pki.Authority {
		a, err := pki.NewAuthority("test", time.Now())
		if err != nil {
			panic(err)
		}
		return a
	})
)

// template is a directory with a fresh primary's data, created once.
var template struct {
	sync.Once
	dir string
	err error
}

func TestMain(m *testing.M) {
	code := m.Run()
	if template.dir != "" {
		os.RemoveAll(template.dir)
	}
	os.Exit(code)
}

func check(t testing.TB, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func testContext(t *testing.T) context.Context {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), waitFor)
	t.Cleanup(cancel)
	return ctx
}

// tempDir creates a directory that PostgreSQL's user can enter.
func tempDir() (string, error) {
	dir, err := os.MkdirTemp("/tmp", "ks-up-")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}

func config(dir, bin string, port, peer int) postgres.Config {
	client, err := authority().ClientPair(postgres.ReplicationRole,
		pki.ID{Cluster: "test", Role: pki.Replication, Server: "a-1"}, time.Hour, time.Now())
	if err != nil {
		panic(err)
	}
	return postgres.Config{
		BinDir: bin, DataDir: filepath.Join(dir, "pgdata"), StateDir: dir, Port: port,
		Peer: postgres.HostPort{Host: "127.0.0.1", Port: peer}, Secrets: secrets,
		TLS: &postgres.TLS{CA: authority().PEM(), PeerName: peerName, ClientCert: client.Cert, ClientKey: client.Key},
	}
}

func testLog(t testing.TB, who string) *slog.Logger {
	if !testing.Verbose() {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(t.Output(), nil)).With("who", who)
}

// primary is the node to copy from, behind a relay as in a cluster.
type primary struct {
	*pgserver.Server
	t       *testing.T
	port    int
	dataDir string
}

// newPrimary starts one in epoch 1.
func newPrimary(t *testing.T, ctx context.Context, change ...func(*postgres.Config)) *primary {
	t.Helper()
	testenv.Slow(t, "starts PostgreSQL")
	pgtest.Require(t)
	template.Do(func() { template.dir, template.err = makeTemplate(ctx) })
	check(t, "template", template.err)
	dir, err := tempDir()
	check(t, "directory", err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	if out, err := exec.Command("cp", "-a", template.dir+"/.", dir).CombinedOutput(); err != nil {
		t.Fatalf("copy the template: %v: %s", err, out)
	}
	port := testenv.Port(t)
	cfg := config(dir, fromBin, port, 1)
	cfg.Log = testLog(t, "primary")
	for _, c := range change {
		c(&cfg)
	}
	s, err := pgserver.New(cfg)
	check(t, "primary", err)
	p := &primary{s, t, port, cfg.DataDir}
	t.Cleanup(func() {
		logTail(t, "the primary's log", filepath.Join(dir, "postgres.log"))
		closeServer(t, s)
	})
	p.relay()
	p.lead(ctx, 1)
	return p
}

func makeTemplate(ctx context.Context) (string, error) {
	dir, err := tempDir()
	if err != nil {
		return dir, err
	}
	s, err := pgserver.New(config(dir, fromBin, 1, 2))
	if err != nil {
		return dir, err
	}
	if err := s.InitDB(ctx); err != nil {
		return dir, err
	}
	return dir, s.Close(ctx)
}

func closeServer(t *testing.T, s *pgserver.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), waitFor)
	defer cancel()
	if err := s.Close(ctx); err != nil {
		t.Errorf("close at the end: %v", err)
	}
}

// lead starts the server and makes it the primary of an epoch, alone.
func (p *primary) lead(ctx context.Context, epoch uint64) {
	p.t.Helper()
	lead(p.t, ctx, p.Server, epoch)
}

func lead(t *testing.T, ctx context.Context, s *pgserver.Server, epoch uint64) {
	t.Helper()
	check(t, "start", s.Start(ctx, nil))
	_, err := s.Freeze(ctx)
	check(t, "freeze", err)
	timeline, _, err := s.Promote(ctx, epoch)
	check(t, "promote", err)
	check(t, "connect solo", s.ConnectSolo(ctx))
	check(t, "epoch", s.CommitEpoch(ctx, epoch, "n", timeline))
}

// relay admits the other node, as kineshim does.
func (p *primary) relay() {
	t := p.t
	pair, err := authority().ServerPair([]string{peerName}, time.Hour, time.Now())
	check(t, "certificate", err)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	check(t, "certificate", err)
	clients := x509.NewCertPool()
	clients.AppendCertsFromPEM(authority().PEM())
	r, err := pgproxy.New(pgproxy.Config{
		For: "replication", Gate: pgproxy.Always{},
		Accounts:   []pgproxy.Account{{Database: "postgres", User: postgres.ReplicationRole}},
		Replicator: postgres.ReplicationRole, Everywhere: func(user string) bool { return user == postgres.Superuser },
		Socket: p.SocketPath(), MaxConnections: 24, NoPlainText: true, Log: slog.New(slog.DiscardHandler),
		TLS: &tls.Config{
			MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAndVerifyClientCert,
			ClientCAs: clients,
		},
	})
	check(t, "relay", err)
	ln, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", p.port))
	check(t, "relay", err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx, []net.Listener{ln}) }()
	t.Cleanup(func() {
		cancel()
		check(t, "relay", <-done)
	})
}

// successor returns the other node's, which has no data of its own yet.
func (p *primary) successor(change ...func(*postgres.Config)) *Successor {
	t := p.t
	t.Helper()
	dir, err := tempDir()
	check(t, "directory", err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	node := config(dir, "", testenv.Port(t), p.port)
	node.Log = testLog(t, "successor")
	for _, c := range change {
		c(&node)
	}
	u, err := New(Config{Node: node, BinDir: binDir(t, toBin), SourceBinDir: binDir(t, fromBin)})
	check(t, "successor", err)
	t.Cleanup(func() {
		logTail(t, "the successor's log", filepath.Join(dir, "upgrade", "postgres.log"))
		closeServer(t, u.server)
	})
	return u
}

// logTail prints the end of a log if the test has failed.
func logTail(t *testing.T, what, path string) {
	if t.Failed() {
		log, err := os.ReadFile(path)
		t.Logf("%s (%v): %s", what, err, log[max(0, len(log)-4000):])
	}
}

// binDir is where the installed version's programs are, if none are given.
func binDir(t testing.TB, given string) string {
	t.Helper()
	if given != "" {
		return given
	}
	found, err := pgexec.FindPrograms(t.Context(), "", "")
	check(t, "PostgreSQL", err)
	return found.Dir
}

// sql runs statements in a new session, and returns the last value as text; "": there is
// none.
func sql(t testing.TB, ctx context.Context, s *pgserver.Server, database, text string) string {
	t.Helper()
	conn, err := s.Superuser(ctx, database, nil)
	check(t, "session", err)
	defer pgsession.CloseSession(conn)
	return on(t, ctx, conn, text)
}

func on(t testing.TB, ctx context.Context, conn *pgconn.PgConn, text string) string {
	t.Helper()
	results, err := conn.Exec(ctx, text).ReadAll()
	check(t, text, err)
	last := results[len(results)-1]
	if len(last.Rows) == 0 || len(last.Rows[0]) == 0 {
		return ""
	}
	return string(last.Rows[0][0])
}

// database creates an application's database, and runs the statements as its owner.
func (p *primary) database(ctx context.Context, name string, statements ...string) {
	p.t.Helper()
	a := postgres.Application{Database: name, User: name + "_user", Connections: 10}
	check(p.t, "application", p.EnsureApplication(ctx, a, "secret-of-"+name))
	sql(p.t, ctx, p.Server, name, "SET ROLE "+a.User+";"+strings.Join(statements, ";"))
}

// leftovers lists what an upgrade has left on the primary.
func (p *primary) leftovers(ctx context.Context) string {
	p.t.Helper()
	var all []string
	for database := range strings.FieldsSeq(sql(p.t, ctx, p.Server, "postgres", `SELECT string_agg(datname, ' ') `+
		`FROM pg_database WHERE datallowconn`)) {
		if s := sql(p.t, ctx, p.Server, database, `SELECT string_agg(pubname, ' ') FROM pg_publication`); s != "" {
			all = append(all, database+": publication "+s)
		}
	}
	if s := sql(p.t, ctx, p.Server, "postgres", `SELECT string_agg(slot_name, ' ') FROM pg_replication_slots `+
		`WHERE slot_type = 'logical'`); s != "" {
		all = append(all, "slots "+s)
	}
	return strings.Join(all, "; ")
}
