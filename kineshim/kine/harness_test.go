package kine

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"kineshim/internal/serving"
	"kineshim/kineshim"
	"kineshim/kineshim/endpointtest"
	"kineshim/kineshim/engine"
	"kineshim/testkit/pgtest"

	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// postgres is a throw-away server whose databases engines use.
type postgres struct{ *pgtest.Server }

// pgPort is part of the name of the server's socket.
const pgPort = pgtest.Port

// shared is one server for all tests that don't kill it.
var shared struct {
	once sync.Once
	pg   *pgtest.Server
	err  error
	n    int
}

func TestMain(m *testing.M) {
	code := m.Run()
	if shared.pg != nil {
		if err := shared.pg.Remove(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// sharedDatabase returns the shared server and the name of a new database.
func sharedDatabase(t *testing.T) (*postgres, string) {
	t.Helper()
	pgtest.Require(t)
	shared.once.Do(func() { shared.pg, shared.err = pgtest.Start() })
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	shared.n++
	name := fmt.Sprintf("test%d", shared.n)
	if err := shared.pg.CreateDatabase(name); err != nil {
		t.Fatal(err)
	}
	return &postgres{shared.pg}, name
}

// ownPostgres returns a server that the test may kill.
func ownPostgres(t *testing.T) (*postgres, string) {
	t.Helper()
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("own"); err != nil {
		t.Fatal(err)
	}
	return &postgres{pg}, "own"
}

// admin opens a superuser's session that does not pass through a relay.
func (pg *postgres) admin(t *testing.T, database string) *pgx.Conn {
	t.Helper()
	return pg.Admin(t, database)
}

func exec1(t *testing.T, conn *pgx.Conn, sql string, args ...any) {
	t.Helper()
	if _, err := conn.Exec(soon(t), sql, args...); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// session returns the session for an engine on the database.
func (pg *postgres) session(t *testing.T, database string) engine.Session {
	return engine.Session{
		Epoch: 7, Generation: 3, SocketDir: pg.Dir, Port: pgPort, Log: testLog(t),
		DSN: func(dir string) string { return pg.DSNAt(database, dir) },
	}
}

func newClient(t *testing.T, address string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, DialTimeout: testTimeout, MaxUnaryRetries: 1,
		Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// node is an endpoint on loopback. It is its own gate, which is always open, and its own router.
type node struct {
	endpoint     *kineshim.Endpoint
	engine       *kineEngine // the most recently started
	route        atomic.Pointer[serving.Route]
	client, peer string
}

func (n *node) Enter() (serving.Token, error)             { return serving.Token{Epoch: 7, Generation: 3}, nil }
func (n *node) Check(serving.Token) error                 { return nil }
func (n *node) Wait(context.Context, serving.Token) error { return nil }
func (n *node) Route() serving.Route                      { return *n.route.Load() }

func (n *node) Confirm(context.Context, serving.Token, uint64) error { return nil }
func (n *node) Term() uint64                                         { return 0 }

// startNode starts a node without an engine. Its requests don't wait for a primary.
func startNode(t *testing.T, name string, route serving.Route) *node {
	t.Helper()
	n := new(node)
	n.route.Store(&route)
	var err error
	n.endpoint, err = kineshim.New(kineshim.Options{
		Node: name, MaxWait: -1, Gate: n, Router: n, Log: testLog(t),
		Engine: func(ctx context.Context, s engine.Session) (engine.Engine, error) {
			e, err := Start(ctx, s)
			n.engine, _ = e.(*kineEngine)
			return e, err
		},
		HeaderInfo: func() kineshim.HeaderInfo { return kineshim.HeaderInfo{ClusterID: 11, MemberID: 12, RaftTerm: 13} },
	})
	if err != nil {
		t.Fatal(err)
	}
	n.client = endpointtest.Serve(t, n.endpoint.ClientServerOptions(), n.endpoint.Register)
	n.peer = endpointtest.Serve(t, n.endpoint.PeerServerOptions(), n.endpoint.Register)
	t.Cleanup(func() {
		if err := n.endpoint.Close(); err != nil {
			t.Errorf("close the endpoint: %v", err)
		}
	})
	return n
}

// startKine starts a primary that runs kine on the database, and returns it with a client.
func startKine(t *testing.T, pg *postgres, database string) (*node, *clientv3.Client) {
	t.Helper()
	n := startNode(t, "a", serving.Route{Why: "no primary yet"})
	n.leadKine(t, pg, database)
	return n, newClient(t, n.client)
}

func (n *node) leadKine(t *testing.T, pg *postgres, database string) {
	t.Helper()
	if err := n.endpoint.StartEngine(soon(t), pg.session(t, database)); err != nil {
		t.Fatal(err)
	}
	n.route.Store(&serving.Route{Local: true, Node: "a"})
}

const testTimeout = endpointtest.Timeout

// Short names for the helpers that nearly every test uses.
var (
	soon        = endpointtest.Context
	wantCode    = endpointtest.WantCode
	dial        = endpointtest.Dial
	testLog     = endpointtest.Log
	createWatch = endpointtest.CreateWatch
)
