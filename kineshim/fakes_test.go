package kineshim

import (
	"context"
	"sync"
	"testing"

	"kineshim/kineshim/endpointtest"
	"kineshim/kineshim/engine"
	pb "kineshim/proto"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"kineshim/testkit/testenv"
)

// fakeGate is a gate that tests open and close.
type fakeGate struct {
	mu      sync.Mutex
	token   Token
	closed  error         // returned by Enter
	check   error         // returned by Check
	dead    bool          // the token can never hold again
	changed chan struct{} // closed at every change
	// unconfirmed is returned by Confirm, unless the caller has this gate's term.
	unconfirmed error
	term        uint64
}

func newFakeGate() *fakeGate {
	return &fakeGate{token: Token{Epoch: 7, Generation: 3}, changed: make(chan struct{})}
}

func (g *fakeGate) set(change func(*fakeGate)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change(g)
	close(g.changed)
	g.changed = make(chan struct{})
}

func (g *fakeGate) Enter() (Token, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.token, g.closed
}

func (g *fakeGate) Check(t Token) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t != g.token {
		return ErrTokenDead
	}
	return g.check
}

func (g *fakeGate) Confirm(_ context.Context, t Token, peerTerm uint64) error {
	g.mu.Lock()
	err, term := g.unconfirmed, g.term
	g.mu.Unlock()
	if err != nil && (peerTerm == 0 || peerTerm != term) {
		return err
	}
	return g.Check(t)
}

func (g *fakeGate) Term() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.term
}

func (g *fakeGate) Wait(ctx context.Context, t Token) error {
	for {
		g.mu.Lock()
		dead, check, changed := g.dead || t != g.token, g.check, g.changed
		g.mu.Unlock()
		if dead {
			return ErrTokenDead
		}
		if check == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// fakeRouter returns the route that the test sets.
type fakeRouter struct {
	mu    sync.Mutex
	route Route
	done  chan struct{}
}

// to sets the route and closes the previous one.
func (r *fakeRouter) to(route Route) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.done != nil {
		close(r.done)
	}
	r.done = make(chan struct{})
	route.Done = r.done
	r.route = route
}

func (r *fakeRouter) Route() Route {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.route
}

// fakeEngine delegates to its functions, and rejects everything else.
type fakeEngine struct {
	etcdserverpb.UnimplementedKVServer
	etcdserverpb.UnimplementedWatchServer
	etcdserverpb.UnimplementedLeaseServer
	etcdserverpb.UnimplementedClusterServer
	etcdserverpb.UnimplementedMaintenanceServer

	onRange  func(context.Context, *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error)
	onPut    func(context.Context, *engine.Call, *etcdserverpb.PutRequest) (*etcdserverpb.PutResponse, error)
	onWatch  func(etcdserverpb.Watch_WatchServer) error
	onMember func(context.Context) (*etcdserverpb.MemberListResponse, error)
	failed   chan struct{}
	onClose  func()
}

func (e *fakeEngine) Range(ctx context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	return e.onRange(ctx, r)
}

func (e *fakeEngine) Put(
	ctx context.Context, c *engine.Call, r *etcdserverpb.PutRequest,
) (*etcdserverpb.PutResponse, error) {
	return e.onPut(ctx, c, r)
}

func (e *fakeEngine) DeleteRange(
	ctx context.Context, _ *engine.Call, r *etcdserverpb.DeleteRangeRequest,
) (*etcdserverpb.DeleteRangeResponse, error) {
	return e.UnimplementedKVServer.DeleteRange(ctx, r)
}

func (e *fakeEngine) Txn(
	ctx context.Context, _ *engine.Call, r *etcdserverpb.TxnRequest,
) (*etcdserverpb.TxnResponse, error) {
	return e.UnimplementedKVServer.Txn(ctx, r)
}

func (e *fakeEngine) Compact(
	ctx context.Context, _ *engine.Call, r *etcdserverpb.CompactionRequest,
) (*etcdserverpb.CompactionResponse, error) {
	return e.UnimplementedKVServer.Compact(ctx, r)
}

func (e *fakeEngine) LeaseGrant(
	ctx context.Context, _ *engine.Call, r *etcdserverpb.LeaseGrantRequest,
) (*etcdserverpb.LeaseGrantResponse, error) {
	return e.UnimplementedLeaseServer.LeaseGrant(ctx, r)
}

func (e *fakeEngine) LeaseRevoke(
	ctx context.Context, _ *engine.Call, r *etcdserverpb.LeaseRevokeRequest,
) (*etcdserverpb.LeaseRevokeResponse, error) {
	return e.UnimplementedLeaseServer.LeaseRevoke(ctx, r)
}

func (e *fakeEngine) LeaseTimeToLive(
	ctx context.Context, _ *engine.Call, r *etcdserverpb.LeaseTimeToLiveRequest,
) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
	return e.UnimplementedLeaseServer.LeaseTimeToLive(ctx, r)
}

func (e *fakeEngine) LeaseLeases(
	ctx context.Context, _ *engine.Call, r *etcdserverpb.LeaseLeasesRequest,
) (*etcdserverpb.LeaseLeasesResponse, error) {
	return e.UnimplementedLeaseServer.LeaseLeases(ctx, r)
}

func (e *fakeEngine) Watch(ws etcdserverpb.Watch_WatchServer) error { return e.onWatch(ws) }

func (e *fakeEngine) MemberList(
	ctx context.Context, _ *etcdserverpb.MemberListRequest,
) (*etcdserverpb.MemberListResponse, error) {
	return e.onMember(ctx)
}

func (e *fakeEngine) Failed() <-chan struct{} { return e.failed }

func (e *fakeEngine) Close() error {
	if e.onClose != nil {
		e.onClose()
	}
	return nil
}

// newFakeEngine answers ranges with revision 5 and echoes watch creations.
func newFakeEngine() *fakeEngine {
	return &fakeEngine{
		failed: make(chan struct{}),
		onRange: func(context.Context, *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
			return &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: 5}}, nil
		},
		onPut: func(context.Context, *engine.Call, *etcdserverpb.PutRequest) (*etcdserverpb.PutResponse, error) {
			return &etcdserverpb.PutResponse{Header: &etcdserverpb.ResponseHeader{Revision: 6}}, nil
		},
		onWatch: func(ws etcdserverpb.Watch_WatchServer) error {
			for id := int64(1); ; id++ {
				if _, err := ws.Recv(); err != nil {
					return err
				}
				header := &etcdserverpb.ResponseHeader{Revision: id}
				if err := ws.Send(&etcdserverpb.WatchResponse{Header: header, Created: true, WatchId: id}); err != nil {
					return err
				}
			}
		},
	}
}

// node is an endpoint with its two servers.
type node struct {
	endpoint *Endpoint
	gate     *fakeGate
	router   *fakeRouter
	engine   *fakeEngine
	replica  *fakeReplica // nil unless the node is part of a cluster
	client   string       // client address
	peer     string       // peer address
}

// startNode starts a node without an engine and without a route. Its requests don't wait, unless an
// option changes that.
func startNode(t *testing.T, name string, change ...func(*Options)) *node {
	t.Helper()
	n := &node{gate: newFakeGate(), router: &fakeRouter{}, engine: newFakeEngine()}
	n.router.to(Route{Why: "no primary yet"})
	var err error
	options := Options{
		Node: name, MaxWait: -1, Gate: n.gate, Router: n.router, Log: testLog(t),
		Engine:     func(context.Context, engine.Session) (engine.Engine, error) { return n.engine, nil },
		HeaderInfo: func() HeaderInfo { return HeaderInfo{ClusterID: 11, MemberID: 12, RaftTerm: 13} },
	}
	for _, f := range change {
		f(&options)
	}
	n.endpoint, err = New(options)
	if err != nil {
		t.Fatal(err)
	}
	n.client = endpointtest.Serve(t, n.endpoint.ClientServerOptions(), n.endpoint.Register)
	n.peer = endpointtest.Serve(t, n.endpoint.PeerServerOptions(), n.endpoint.Register, func(s *grpc.Server) {
		pb.RegisterReadsServer(s, n.endpoint.Reads())
	})
	t.Cleanup(func() {
		if err := n.endpoint.Close(); err != nil {
			t.Errorf("close the endpoint: %v", err)
		}
	})
	return n
}

// startPrimary starts a serving node.
func startPrimary(t *testing.T, name string) *node {
	t.Helper()
	n := startNode(t, name)
	n.lead(t)
	return n
}

// lead gives the node an engine and routes to it.
func (n *node) lead(t *testing.T) {
	t.Helper()
	if err := n.endpoint.StartEngine(t.Context(), engine.Session{Epoch: 7, Generation: 3}); err != nil {
		t.Fatal(err)
	}
	n.router.to(Route{Local: true, Node: n.endpoint.opt.Node})
}

// startPair starts a primary and a node that forwards to it.
func startPair(t *testing.T) (primary, standby *node) {
	t.Helper()
	primary = startPrimary(t, "a")
	standby = startNode(t, "b")
	standby.follow(t, Route{Target: primary.peer, Node: "a"})
	return primary, standby
}

// follow routes to another node once the connection to it is up.
func (n *node) follow(t *testing.T, route Route) {
	t.Helper()
	testenv.Until(t, "connected to "+route.Target, func() bool {
		return n.endpoint.dispatcher.forwarder.Reachable(route.Target)
	})
	n.router.to(route)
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
