package kineshim

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/kineshim/engine"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// ledger records what the engines of all nodes have done. It stands for the table.
type ledger struct {
	mu       sync.Mutex     // guards the fields below
	done     map[string]int // how often each change was made
	attempts map[int64]int
	again    int   // repeated attempts
	revision int64 // of the last change
	// compacted is the revision of the last Compact.
	compacted atomic.Int64
	// callHook is set by onCall.
	callHook func(e *ledgerEngine, what string) callResult
}

// onCall makes each call run f first, without the lock. f returns the call's result.
func (l *ledger) onCall(f func(e *ledgerEngine, what string) callResult) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.callHook = f
}

// callResult scripts the result of a call.
type callResult struct {
	// undone means that the call changes nothing. hangs means that it blocks until its engine is
	// closed, and then has an unknown outcome.
	undone, hangs bool
	// err, if not nil, is returned.
	err error
	// reached, if not nil, is closed once the call's change is in the ledger.
	reached chan struct{}
}

func newLedger() *ledger {
	return &ledger{done: map[string]int{}, attempts: map[int64]int{}, revision: 1}
}

func (l *ledger) count(what string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.done[what]
}

// maxApplied returns the highest number of times that any single attempt was applied.
func (l *ledger) maxApplied() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for v := range maps.Values(l.attempts) {
		n = max(n, v)
	}
	return n
}

func (l *ledger) now() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.revision
}

// ledgerEngine is an engine that records its calls in the ledger. They run in the goroutines of
// their requests, like the native engine's.
type ledgerEngine struct {
	*fakeEngine
	l      *ledger
	node   string
	closed chan struct{}
	once   sync.Once
	asked  atomic.Int64 // requests for the revision
	// onRevision is called after the revision was looked up and before it is returned.
	onRevision func()
}

var _ engine.InlineEngine = (*ledgerEngine)(nil)

func (e *ledgerEngine) Inline() {}

func (e *ledgerEngine) Close() error {
	e.once.Do(func() { close(e.closed) })
	return nil
}

func (e *ledgerEngine) Revision() int64 {
	e.asked.Add(1)
	r := e.l.now()
	if e.onRevision != nil {
		e.onRevision()
	}
	return r
}

func (e *ledgerEngine) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: e.l.now()}
}

// run executes one call.
func (e *ledgerEngine) run(ctx context.Context, c *engine.Call, what string, mutates bool) error {
	select {
	case <-e.closed:
		return engine.Unavailable("the engine is closed")
	default:
	}
	var f callResult
	e.l.mu.Lock()
	meeting := e.l.callHook
	if c.Attempt.Again {
		e.l.again++
	}
	e.l.mu.Unlock()
	if meeting != nil {
		f = meeting(e, what)
	}
	if !f.undone {
		e.l.do(c.Attempt, what, mutates)
	}
	if f.reached != nil {
		close(f.reached)
	}
	select {
	case <-e.closed:
		return engine.InDoubt("the engine was closed")
	default:
	}
	if !f.hangs {
		return f.err
	}
	select {
	case <-e.closed:
		return engine.InDoubt("the engine was closed")
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *ledger) do(a engine.Attempt, what string, mutates bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a.ID != 0 {
		if a.Again && l.attempts[a.ID] > 0 {
			return // already applied
		}
		l.attempts[a.ID]++
	}
	l.done[what]++
	if mutates {
		l.revision++
	}
}

func (e *ledgerEngine) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := e.run(ctx, new(engine.Call), "range", false); err != nil {
		return nil, err
	}
	return &pb.RangeResponse{Header: e.header(), Kvs: []*mvccpb.KeyValue{{Key: r.Key, Value: []byte(e.node)}}}, nil
}

func (e *ledgerEngine) Put(ctx context.Context, c *engine.Call, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := e.run(ctx, c, "put "+string(r.Key), true); err != nil {
		return nil, err
	}
	return &pb.PutResponse{Header: e.header()}, nil
}

func (e *ledgerEngine) DeleteRange(
	ctx context.Context, c *engine.Call, r *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	if err := e.run(ctx, c, "delete "+string(r.Key), true); err != nil {
		return nil, err
	}
	return &pb.DeleteRangeResponse{Header: e.header()}, nil
}

func (e *ledgerEngine) Txn(ctx context.Context, c *engine.Call, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := e.run(ctx, c, "txn", engine.Mutates(r)); err != nil {
		return nil, err
	}
	return &pb.TxnResponse{Header: e.header()}, nil
}

func (e *ledgerEngine) Compact(
	ctx context.Context, c *engine.Call, r *pb.CompactionRequest,
) (*pb.CompactionResponse, error) {
	if err := e.run(ctx, c, "compact", false); err != nil {
		return nil, err
	}
	e.l.compacted.Store(r.Revision)
	return &pb.CompactionResponse{Header: e.header()}, nil
}

// ledgerEngineID is that of all ledger engines, which share one history.
const ledgerEngineID = 77

func (e *ledgerEngine) EngineID() int64 { return ledgerEngineID }

func (e *ledgerEngine) CompactedRevision() int64 { return e.l.compacted.Load() }

func (e *ledgerEngine) LeaseGrant(
	ctx context.Context, c *engine.Call, r *pb.LeaseGrantRequest,
) (*pb.LeaseGrantResponse, error) {
	if err := e.run(ctx, c, fmt.Sprint("grant ", r.ID), false); err != nil {
		return nil, err
	}
	return &pb.LeaseGrantResponse{Header: e.header(), ID: 1, TTL: r.TTL}, nil
}

func (e *ledgerEngine) LeaseRevoke(
	ctx context.Context, c *engine.Call, _ *pb.LeaseRevokeRequest,
) (*pb.LeaseRevokeResponse, error) {
	if err := e.run(ctx, c, "revoke", true); err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: e.header()}, nil
}

func (e *ledgerEngine) Alarm(ctx context.Context, _ *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if err := e.run(ctx, new(engine.Call), "alarm", false); err != nil {
		return nil, err
	}
	return &pb.AlarmResponse{Header: e.header()}, nil
}

// LeaseKeepAlive answers each message with the number of the node's letter as its TTL.
func (e *ledgerEngine) LeaseKeepAlive(s pb.Lease_LeaseKeepAliveServer) error {
	for {
		r, err := s.Recv()
		if err != nil {
			return err
		}
		if err := e.run(s.Context(), new(engine.Call), fmt.Sprint("renew ", r.ID), false); err != nil {
			return err
		}
		response := &pb.LeaseKeepAliveResponse{Header: e.header(), ID: r.ID, TTL: int64(e.node[0])}
		if err := s.Send(response); err != nil {
			return err
		}
	}
}

// fakeReplica is a replica whose position the test sets.
type fakeReplica struct {
	mu        sync.Mutex // guards the fields below
	position  int64
	revision  int64
	compacted int64
	source    int64
	lacks     bool // it can't serve
	changed   chan struct{}
	onWatch   func(pb.Watch_WatchServer) error
}

var _ engine.Replica = (*fakeReplica)(nil)

func newFakeReplica() *fakeReplica {
	return &fakeReplica{
		position: 10, revision: 1 << 40, compacted: 1, source: ledgerEngineID, changed: make(chan struct{}),
	}
}

func (r *fakeReplica) set(change func(*fakeReplica)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(r)
	close(r.changed)
	r.changed = make(chan struct{})
}

// reach waits for a revision.
func (r *fakeReplica) reach(ctx context.Context, atLeast int64) (int64, error) {
	for {
		r.mu.Lock()
		revision, lacks, changed := r.revision, r.lacks, r.changed
		r.mu.Unlock()
		if lacks {
			return 0, fmt.Errorf("fake: %w", engine.ErrNotInReplica)
		}
		if revision >= atLeast {
			return revision, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// Range returns the value "replica", and atLeast as the count.
func (r *fakeReplica) Range(ctx context.Context, q *pb.RangeRequest, atLeast int64) (*pb.RangeResponse, error) {
	revision, err := r.reach(ctx, atLeast)
	if err != nil {
		return nil, err
	}
	return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: revision}, Count: atLeast,
		Kvs: []*mvccpb.KeyValue{{Key: q.Key, Value: []byte("replica")}}}, nil
}

func (r *fakeReplica) Txn(ctx context.Context, q *pb.TxnRequest, atLeast int64) (*pb.TxnResponse, error) {
	if engine.Mutates(q) {
		return nil, engine.ErrNotInReplica
	}
	revision, err := r.reach(ctx, atLeast)
	if err != nil {
		return nil, err
	}
	return &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: revision}}, nil
}

func (r *fakeReplica) Watch(s pb.Watch_WatchServer) error {
	r.mu.Lock()
	lacks := r.lacks
	r.mu.Unlock()
	if lacks {
		return engine.ErrNotInReplica
	}
	return r.onWatch(s)
}

// HashKV answers with atLeast as the hash.
func (r *fakeReplica) HashKV(ctx context.Context, _ *pb.HashKVRequest, atLeast int64) (*pb.HashKVResponse, error) {
	revision, err := r.reach(ctx, atLeast)
	if err != nil {
		return nil, err
	}
	return &pb.HashKVResponse{Header: &pb.ResponseHeader{Revision: revision}, Hash: uint32(atLeast)}, nil
}

func (r *fakeReplica) Hash(ctx context.Context, atLeast int64) (*pb.HashResponse, error) {
	h, err := r.HashKV(ctx, nil, atLeast)
	return &pb.HashResponse{Header: h.GetHeader(), Hash: h.GetHash()}, err
}

// OwnStatus sets the size to the replica's position.
func (r *fakeReplica) OwnStatus(_ context.Context, s *pb.StatusResponse) {
	s.DbSize = r.Position()
}

// Permit permits everything.
func (r *fakeReplica) Permit(context.Context, any, engine.AccessPoint) error { return nil }

// Guarded returns false: access control is disabled.
func (r *fakeReplica) Guarded() bool { return false }

func (r *fakeReplica) Source() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source
}

func (r *fakeReplica) Compacted() (int64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.compacted, !r.lacks
}

func (r *fakeReplica) Position() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lacks {
		return 0
	}
	return r.position
}

// cluster is two nodes with replicas, and one table.
type cluster struct {
	t      *testing.T
	ledger *ledger
	epoch  uint64
	a, b   *node
}

// startCluster starts a cluster whose primary is node a. Requests wait up to testTimeout.
func startCluster(t *testing.T, change ...func(*Options)) *cluster {
	t.Helper()
	c := &cluster{t: t, ledger: newLedger(), epoch: 7}
	c.a, c.b = c.startNode("a", change), c.startNode("b", change)
	c.engage(c.a)
	c.direct(c.a, c.b)
	return c
}

func (c *cluster) startNode(name string, change []func(*Options)) *node {
	c.t.Helper()
	replica := newFakeReplica()
	n := startNode(c.t, name, append([]func(*Options){func(o *Options) {
		o.MaxWait = testTimeout
		o.Replica = replica
		o.Engine = func(context.Context, engine.Session) (engine.Engine, error) {
			return &ledgerEngine{fakeEngine: newFakeEngine(), l: c.ledger, node: name, closed: make(chan struct{})}, nil
		}
	}}, change...)...)
	n.replica = replica
	return n
}

// engage starts an engine on a node in the current epoch and opens its gate.
func (c *cluster) engage(n *node) {
	c.t.Helper()
	if err := n.endpoint.StartEngine(c.t.Context(), engine.Session{Epoch: c.epoch, Generation: 1}); err != nil {
		c.t.Fatal(err)
	}
	n.gate.set(func(g *fakeGate) { g.token, g.closed = Token{Epoch: c.epoch, Generation: 1}, nil })
}

// direct routes both nodes to the primary.
func (c *cluster) direct(primary, standby *node) {
	primary.router.to(Route{Local: true, Node: primary.name(), Epoch: c.epoch})
	standby.router.to(Route{Target: primary.peer, Node: primary.name(), Epoch: c.epoch})
}

// demote takes the role from an epoch's primary, and stops its engine if it is alive.
func (c *cluster) demote(primary *node, alive bool) {
	primary.gate.set(func(g *fakeGate) { g.closed = &ClosedError{Why: "not the primary"} })
	for _, n := range []*node{c.a, c.b} {
		n.router.to(Route{Why: "electing"})
	}
	if !alive {
		return
	}
	begun := time.Now()
	primary.endpoint.StopEngine()
	if took := time.Since(begun); took > drainTimeout/2 {
		c.t.Errorf("the engine was stopped after %v", took)
	}
}

// failover makes the standby the primary of the next epoch.
func (c *cluster) failover(from, to *node, alive bool) {
	c.t.Helper()
	c.demote(from, alive)
	c.epoch++
	c.engage(to)
	c.direct(to, from)
}

func (n *node) name() string { return n.endpoint.opt.Node }

// within returns the result, or fails the test on a timeout.
func within[R any](t *testing.T, result <-chan R) R {
	t.Helper()
	select {
	case r := <-result:
		return r
	case <-time.After(2 * testTimeout):
		t.Fatal("it takes too long")
		panic("not reached")
	}
}
