package replica

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native"
	"kineshim/kineshim/native/enginetest"
	"kineshim/kineshim/native/keyspace"
	rpc "kineshim/proto"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/pgtest/pgbin"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"kineshim/testkit/testenv"
)

// replicaNode is a Replica with a PostgreSQL and the peer server for the other node.
type replicaNode struct {
	rpc.UnimplementedReplicationServer
	t       *testing.T
	pg      *pgtest.Server
	replica *Replica
	address string
	// primary is the peer address to follow. streams: PostgreSQL is a standby that streams.
	primary atomic.Pointer[string]
	streams atomic.Bool
	session engine.Session
	engine  engine.Engine
	// asked is the node that is asked when this one's table is unreadable; nil if there is none.
	asked atomic.Pointer[replicaNode]
	loads atomic.Int64 // of a standby's replica, as logged
}

// loadCounter is a log that counts how often the replica is loaded.
type loadCounter struct {
	slog.Handler
	loads *atomic.Int64
}

func (c loadCounter) Enabled(context.Context, slog.Level) bool { return true }

func (c loadCounter) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "loaded the replica" {
		c.loads.Add(1)
	}
	if !c.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return c.Handler.Handle(ctx, r)
}

func (n *replicaNode) askPrimary(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	other := n.asked.Load()
	if other == nil {
		return nil, engine.Unavailable("no primary is set")
	}
	return other.engine.Range(ctx, r)
}

func (n *replicaNode) Follow(q *rpc.FollowRequest, s grpc.ServerStreamingServer[rpc.FollowResponse]) error {
	return n.replica.Follow(q, s)
}

func newReplicaNode(t *testing.T, pg *pgtest.Server, database string) *replicaNode {
	n := &replicaNode{t: t, pg: pg}
	n.primary.Store(new(""))
	n.session = engine.Session{
		SocketDir: pg.Dir, Port: pgtest.Port, DSN: func(dir string) string { return pg.DSNAt(database, dir) },
		Log: slog.New(loadCounter{slog.NewTextHandler(testOutput{t}, &slog.HandlerOptions{Level: slog.LevelWarn}), &n.loads}),
	}
	conns := map[string]*grpc.ClientConn{}
	var mu sync.Mutex
	n.replica = New(Config{
		Engine: native.Config{AskPrimary: n.askPrimary}, DSN: pg.DSN(database), Log: n.session.Log,
		StandbyLife: func() (uint64, bool) { return 1, n.streams.Load() },
		Primary: func() (string, <-chan struct{}) {
			changed := make(chan struct{})
			time.AfterFunc(10*time.Millisecond, func() { close(changed) })
			return *n.primary.Load(), changed
		},
		Conn: func(target string) (grpc.ClientConnInterface, error) {
			mu.Lock()
			defer mu.Unlock()
			if conns[target] == nil {
				conn, err := grpc.NewClient("passthrough:///"+target, grpc.WithTransportCredentials(insecure.NewCredentials()))
				if err != nil {
					return nil, err
				}
				conns[target] = conn
			}
			return conns[target], nil
		},
	})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	rpc.RegisterReplicationServer(server, n)
	go server.Serve(ln)
	n.address = ln.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = n.replica.Run(ctx)
	}()
	t.Cleanup(func() {
		n.stop()
		cancel()
		<-ended
		server.Stop()
		for _, c := range conns {
			c.Close()
		}
		n.replica.Close()
	})
	return n
}

type testOutput struct{ t *testing.T }

func (o testOutput) Write(p []byte) (int, error) {
	if o.t.Context().Err() == nil {
		o.t.Log(strings.TrimSpace(string(p)))
	}
	return len(p), nil
}

// serve starts an engine on the node's replica.
func (n *replicaNode) serve() {
	n.t.Helper()
	n.primary.Store(new(""))
	n.streams.Store(false)
	n.session.Epoch++
	engine, err := n.replica.Factory()(n.t.Context(), n.session)
	if err != nil {
		n.t.Fatal(err)
	}
	n.engine = engine
}

func (n *replicaNode) stop() {
	if n.engine != nil {
		_ = n.engine.Close() // the error of an engine that was killed
		n.engine = nil
	}
}

// follow makes the node follow another one.
func (n *replicaNode) follow(other *replicaNode) { n.primary.Store(&other.address) }

func (n *replicaNode) keys() (k *keyspace.Keyspace) {
	n.t.Helper()
	testenv.Until(n.t, "the replica is loaded", func() bool {
		k = n.replica.keys.Load()
		return k != nil
	})
	return k
}

// reach waits until the replica has reached a revision.
func (n *replicaNode) reach(revision int64) *keyspace.Keyspace {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), 20*time.Second)
	defer cancel()
	k := n.keys()
	if err := k.Reach(ctx, revision); err != nil {
		n.t.Fatalf("the replica is at revision %d, not %d: %v", k.Committed(), revision, err)
	}
	return k
}

// dump returns everything that a replica contains about its committed keys.
func dump(k *keyspace.Keyspace) []string {
	var all []string
	k.Index.Ascend(mvcc.Span{Open: true}, k.Committed(), func(i mvcc.Item) bool {
		all = append(all, fmt.Sprintf("%+v", i))
		return true
	})
	for _, id := range []int64{testLease, testLease + 1} {
		all = append(all, fmt.Sprintf("lease %d: %v", id, k.Leases.Keys(id)))
	}
	return append(all, fmt.Sprintf("%d keys, revision %d, row %d",
		k.Index.Count(mvcc.Span{Open: true}, k.Committed()), k.Committed(), k.CommittedID()))
}

const testLease = 4711

// someWrites makes random writes, one after the other, and returns the last revision. It stops at
// an error, which the caller handles.
func someWrites(ctx context.Context, e engine.Engine, r *rand.Rand, count int) (int64, error) {
	last := int64(0)
	for range count {
		key := []byte(fmt.Sprintf("key-%02d", r.IntN(40)))
		var err error
		var header *pb.ResponseHeader
		switch r.IntN(5) {
		case 0:
			var a *pb.DeleteRangeResponse
			a, err = e.DeleteRange(ctx, new(engine.Call), &pb.DeleteRangeRequest{
				Key: key, RangeEnd: append(key[:len(key):len(key)], '0'),
			})
			header = a.GetHeader()
		case 1:
			var a *pb.TxnResponse
			a, err = e.Txn(ctx, new(engine.Call), &pb.TxnRequest{Success: []*pb.RequestOp{
				{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte{byte(r.Int())}}}},
				{
					Request: &pb.RequestOp_RequestPut{
						RequestPut: &pb.PutRequest{Key: append(key[:len(key):len(key)], 'x'), Value: []byte("both")},
					},
				},
			}})
			header = a.GetHeader()
		default:
			var a *pb.PutResponse
			a, err = e.Put(ctx, new(engine.Call), &pb.PutRequest{
				Key: key, Value: []byte(fmt.Sprint(r.Int())), Lease: []int64{0, testLease, testLease + 1}[r.IntN(3)],
			})
			header = a.GetHeader()
		}
		if err != nil {
			return last, err
		}
		last = header.Revision
	}
	return last, nil
}

func grantTestLeases(t *testing.T, e engine.Engine) {
	t.Helper()
	for id := int64(testLease); id < testLease+2; id++ {
		if _, err := e.LeaseGrant(t.Context(), new(engine.Call), &pb.LeaseGrantRequest{ID: id, TTL: 3600}); err != nil {
			t.Fatal(err)
		}
	}
}

// startPair uses a directory that PostgreSQL's user can enter.
func startPair(t *testing.T) *pgtest.Pair {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "ks-pair-")
	if err == nil {
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	runtime.LockOSThread() // PostgreSQL exits with the thread that started it
	pair, err := pgtest.StartPair(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = pair.Remove() })
	return pair
}

// The primary's PostgreSQL is killed under load. The standby's is promoted, and the roles change.
func TestReplica_SurvivesFailover(t *testing.T) {
	pgbin.Require(t)
	t.Run("to a node with a loaded replica", func(t *testing.T) { replicasSurvive(t, true) })
	t.Run("to a node that has to load the table", func(t *testing.T) { replicasSurvive(t, false) })
}

func replicasSurvive(t *testing.T, warm bool) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	pair := startPair(t)
	if err := pair.Primary.CreateDatabase("copies"); err != nil {
		t.Fatal(err)
	}
	a, b := newReplicaNode(t, pair.Primary, "copies"), newReplicaNode(t, pair.Standby, "copies")
	a.serve()
	grantTestLeases(t, a.engine)
	if _, err := someWrites(t.Context(), a.engine, r, 100); err != nil {
		t.Fatal(err)
	}
	watchers := map[string]*enginetest.Watcher{"the old primary": watchAll(t, a)}
	if warm {
		b.streams.Store(true)
		b.follow(a)
		watchers["the new primary"] = watchAll(t, b)
	}
	last, err := someWrites(t.Context(), a.engine, r, 200)
	if err != nil {
		t.Fatal(err)
	}
	if warm {
		sameKeyspaces(t, a.reach(last), b.reach(last))
	}

	var acknowledged atomic.Int64
	var writers sync.WaitGroup
	for range 4 {
		w := rand.New(rand.NewPCG(r.Uint64(), 0))
		writers.Go(func() {
			for {
				rev, err := someWrites(t.Context(), a.engine, w, 1)
				if err != nil {
					return
				}
				for old := acknowledged.Load(); rev > old && !acknowledged.CompareAndSwap(old, rev); old = acknowledged.Load() {
				}
			}
		})
	}
	time.Sleep(300 * time.Millisecond)
	pair.Primary.Kill()
	writers.Wait()
	a.stop()
	promote(t, pair.Standby)
	b.serve()
	if now := b.keys().Committed(); now < acknowledged.Load() {
		t.Fatalf("revision %d was acknowledged, and %d is all that is left", acknowledged.Load(), now)
	}
	a.follow(b)
	last, err = someWrites(t.Context(), b.engine, r, 200)
	if err != nil {
		t.Fatal(err)
	}
	sameKeyspaces(t, a.reach(last), b.reach(last))

	fresh := watchAll(t, b).Await(t, last)
	for name, w := range watchers {
		if diff := cmp.Diff(fresh, w.Await(t, last)); diff != "" {
			t.Errorf("the watch on %s differs from the history:\n%s", name, diff)
		}
	}
}

func sameKeyspaces(t *testing.T, a, b *keyspace.Keyspace) {
	t.Helper()
	if diff := cmp.Diff(dump(a), dump(b)); diff != "" {
		t.Fatalf("the keyspaces differ:\n%s", diff)
	}
}

func promote(t *testing.T, pg *pgtest.Server) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), pg.SuperDSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.WithoutCancel(t.Context()))
	if _, err := conn.Exec(t.Context(), "SELECT pg_promote()"); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Exec(t.Context(), "ALTER SYSTEM SET synchronous_standby_names = ''"); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Exec(t.Context(), "SELECT pg_reload_conf()"); err != nil {
		t.Fatal(err)
	}
}

// What was in flight may or may not be in the table, and nothing else changes.
func TestReplica_SurvivesPostgreSQLCrash(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("crashes"); err != nil {
		t.Fatal(err)
	}
	n := newReplicaNode(t, pg, "crashes")
	n.serve()
	grantTestLeases(t, n.engine)
	if _, err := someWrites(t.Context(), n.engine, r, 50); err != nil {
		t.Fatal(err)
	}
	w := watchAll(t, n)
	for range 5 {
		var writers sync.WaitGroup
		for range 4 {
			own := rand.New(rand.NewPCG(r.Uint64(), 0))
			writers.Go(func() { _, _ = someWrites(t.Context(), n.engine, own, 1<<30) })
		}
		time.Sleep(time.Duration(20+r.IntN(100)) * time.Millisecond)
		pg.Kill()
		writers.Wait()
		n.stop()
		if err := pg.Resume(); err != nil {
			t.Fatal(err)
		}
		before := n.keys()
		n.serve()
		if n.keys() != before {
			t.Fatal("the replica was reloaded")
		}
		// The engine has the same state as one that loads everything.
		n.stop()
		cold := n.replica.cfg.Engine.NewKeyspace(n.session.Log)
		_, meta, err := cold.Load(t.Context(), n.replica.table.Load)
		if err != nil {
			t.Fatal(err)
		}
		cold.Begin(meta)
		sameKeyspaces(t, cold, n.keys())
		cold.Abandon()
		n.serve()
	}
	last, err := someWrites(t.Context(), n.engine, r, 20)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(watchAll(t, n).Await(t, last), w.Await(t, last)); diff != "" {
		t.Errorf("the watch differs from the history:\n%s", diff)
	}
}

// A single event whose previous value isn't in memory must not block a stream for as long as the
// standby's PostgreSQL is rebuilt.
func TestPreviousValuesComeFromThePrimaryWhenTheTableIsUnreadable(t *testing.T) {
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("previous"); err != nil {
		t.Fatal(err)
	}
	a := newReplicaNode(t, pg, "previous")
	a.serve()
	put := func(value string) int64 {
		t.Helper()
		r, err := a.engine.Put(t.Context(), new(engine.Call), &pb.PutRequest{Key: []byte("k"), Value: []byte(value)})
		if err != nil {
			t.Fatal(err)
		}
		return r.Header.Revision
	}
	first := put("one")
	b := newReplicaNode(t, pg, "previous") // it loads no values
	b.follow(a)
	b.streams.Store(true)
	b.reach(first)
	b.streams.Store(false)
	w := enginetest.StartWatcher(t, b.replica.Watch, first+1)
	second := put("two")
	b.reach(second)
	time.Sleep(200 * time.Millisecond)
	if seen := w.Seen(); len(seen) != 0 {
		t.Errorf("%q: its previous value was in memory, so nothing is tried", seen)
	}
	b.asked.Store(a)
	if seen := w.Await(t, second); len(seen) != 1 || !strings.Contains(seen[0], `value:"one"`) {
		t.Errorf("%q", seen)
	}
}

func TestReplica_AnnouncedEngineUsesPreparedSession(t *testing.T) {
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("announced"); err != nil {
		t.Fatal(err)
	}
	conn := pg.Admin(t, "postgres")
	sessions := func() (pids []int32) {
		t.Helper()
		rows, err := conn.Query(t.Context(), `SELECT pid FROM pg_stat_activity
			WHERE application_name = 'kineshim_engine' ORDER BY backend_start`)
		if err != nil {
			t.Fatal(err)
		}
		pids, err = pgx.CollectRows(rows, pgx.RowTo[int32])
		if err != nil {
			t.Fatal(err)
		}
		return pids
	}
	n := newReplicaNode(t, pg, "announced")
	n.replica.Announce()
	var prepared []int32
	for end := time.Now().Add(time.Minute); len(prepared) == 0; prepared = sessions() {
		if time.Now().After(end) {
			t.Fatal("no session is prepared")
		}
	}
	n.serve()
	if now := sessions(); !slices.Contains(now, prepared[0]) {
		t.Errorf("the prepared session is %d, but the engine uses %v", prepared[0], now)
	}
}

// PostgreSQL may hang while the session is prepared.
func TestReplica_CanceledStartDoesNotWaitForSession(t *testing.T) {
	r := &Replica{rehearsal: make(chan *kinetable.Session)}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if s := r.rehearsed(ctx); s != nil {
		t.Errorf("got %v", s)
	}
}

func watchAll(t *testing.T, n *replicaNode) *enginetest.Watcher {
	n.keys()
	return enginetest.StartWatcher(t, n.replica.Watch, 0)
}
