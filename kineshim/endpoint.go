// Package kineshim is the etcd endpoint of a data node. On the primary it serves the etcd v3 API
// from an engine. On the standby it serves reads and watches from the replica, and forwards
// everything else to the primary.
//
// The Router says which node serves, and the Gate whether this node may. A response is sent only if
// the gate is still open after its data was read. If no node can serve a request, it waits up to
// MaxWait for a primary and then fails with Unavailable. It never sees an empty database or a false
// compare failure.
//
// Start reading at interceptUnary, which lists the request path.
package kineshim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"kineshim/internal/process/memory"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/forward"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/waitqueue"
	"kineshim/kineshim/wire"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

// DefaultMaxWait is how long a request waits for a primary by default. k3s exits when its datastore
// has been failing for that long.
const DefaultMaxWait = 10 * time.Second

// Options configure an Endpoint. Gate, Router, Engine and Log are required.
type Options struct {
	// Node is this node's name, for messages and for the metadata of forwarded calls.
	Node   string
	Gate   Gate
	Router Router
	// Engine starts an engine for a serving session.
	Engine engine.Factory
	// Replica is this node's replica. If it is nil, watches and reads are forwarded too.
	Replica engine.Replica
	// MaxWait limits how long a request waits for a primary. Zero means DefaultMaxWait, and a
	// negative value disables waiting.
	MaxWait time.Duration
	// HeaderInfo is called for every response to fill in its header. If it is nil, headers stay as
	// the engine set them.
	HeaderInfo func() HeaderInfo
	// MaxRequestBytes is etcd's --max-request-bytes. Zero means etcd's default, 1.5 MiB.
	MaxRequestBytes int
	// DialOptions apply to the connection to the other node's peer address. It is unencrypted unless
	// they include transport credentials.
	DialOptions []grpc.DialOption
	// Answered, if not nil, is called after each client's unary call to etcd's services, with the
	// full method name, the status code and the duration. It must be cheap and must not block.
	Answered func(method string, code codes.Code, took time.Duration)
	// Streamed, if not nil, is called when a client opens a stream to etcd's services. The function
	// it returns is called when the stream closes.
	Streamed func(method string) (ended func(codes.Code))
	// Restarting, if not nil, is called before an engine replaces another in the same epoch, with the
	// reason for which that has failed; "" if it was only stopped.
	Restarting func(failure string)
	Log        *slog.Logger
}

// Endpoint serves etcd's API on a data node. It is safe for concurrent use; calls to StartEngine
// and StopEngine are serialized.
type Endpoint struct {
	opt        Options
	budget     *membudget.Budget
	inner      innerConn
	dispatcher dispatcher

	// changing is held while the session changes.
	changing sync.Mutex
	// stopped describes the last engine from its stop until the next start. changing guards it.
	stopped *stoppedEngine

	streams       streamLimit
	watchClients  watchClients
	clientTraffic wire.Traffic

	// background tracks the goroutines that serve neither a call nor a stream.
	background sync.WaitGroup
	// life is canceled when the endpoint is closed.
	life     context.Context
	endLife  context.CancelFunc
	spawning sync.Mutex // orders spawn with endLife
}

// New returns an endpoint that has no engine yet.
func New(opt Options) (*Endpoint, error) {
	var errs []error
	for _, need := range []struct {
		missing bool
		what    string
	}{
		{opt.Gate == nil, "gate"}, {opt.Router == nil, "router"}, {opt.Engine == nil, "engine"}, {opt.Log == nil, "log"},
	} {
		if need.missing {
			errs = append(errs, fmt.Errorf("endpoint: no %s", need.what))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if opt.MaxWait == 0 {
		opt.MaxWait = DefaultMaxWait
	}
	sizes := memory.Here()
	e := &Endpoint{opt: opt, budget: membudget.New(sizes.Responses, sizes.LargestResponse, membudget.DefaultStall)}
	e.life, e.endLife = context.WithCancel(context.Background())
	d := &e.dispatcher
	*d = dispatcher{
		node: opt.Node, router: opt.Router, life: e.life,
		local: localServer{gate: opt.Gate, router: opt.Router, header: opt.HeaderInfo, queue: &d.queue},
		replica: replicaServer{
			data: opt.Replica, router: opt.Router, header: opt.HeaderInfo, queue: &d.queue, life: e.life,
			readIndexer: readIndexer{
				gate: opt.Gate, router: opt.Router, forwarder: &d.forwarder, life: e.life, spawn: e.spawn,
			},
			leader: leaderMonitor{gate: opt.Gate, router: opt.Router, maxWait: opt.MaxWait},
		},
		forwarder: forward.New(forward.Config{
			Node: opt.Node, Router: opt.Router, Term: opt.Gate.Term, Queue: &d.queue, DialOptions: opt.DialOptions,
			Life: e.life, Spawn: e.spawn,
		}),
		queue: waitqueue.New(waitqueue.Config{
			MaxWait: opt.MaxWait, MaxRetrying: maxRetrying, Route: opt.Router.Route, Resolve: d.destination,
			Life: e.life, Spawn: e.spawn,
		}),
	}
	return e, e.connectInner()
}

// spawn runs f in a goroutine that Close waits for. It returns false if the endpoint is closed.
func (e *Endpoint) spawn(f func()) bool {
	e.spawning.Lock()
	defer e.spawning.Unlock()
	if e.life.Err() != nil {
		return false
	}
	e.background.Go(f)
	return true
}

// StartEngine stops the previous engine, if any, and starts one for the session. Call it once
// PostgreSQL serves the epoch and before the gate opens. ctx covers startup only. After an error
// there is no engine.
func (e *Endpoint) StartEngine(ctx context.Context, s engine.Session) error {
	e.changing.Lock()
	defer e.changing.Unlock()
	e.stop()
	if e.life.Err() != nil {
		return errors.New("start engine: the endpoint is closed")
	}
	e.reportRestart(s.Epoch)
	if s.Log == nil {
		s.Log = e.opt.Log
	}
	if s.Serves == nil {
		token := Token{Epoch: s.Epoch, Generation: s.Generation}
		s.Serves = func() bool { return e.opt.Gate.Check(token) == nil }
	}
	eng, err := e.opt.Engine(ctx, s)
	if err != nil {
		return fmt.Errorf("start engine: %w", err)
	}
	next := newSession(s, eng)
	if !e.spawn(next.watchFailure) {
		return errors.Join(errors.New("start engine: the endpoint is closed"), eng.Close())
	}
	e.dispatcher.local.current.Store(next)
	return nil
}

// StopEngine closes the current session, if any: calls in flight fail with Unavailable and local
// streams are closed. It waits for the engine to close, subject to a timeout.
func (e *Endpoint) StopEngine() {
	e.changing.Lock()
	defer e.changing.Unlock()
	e.stop()
}

// stop is StopEngine with changing held.
func (e *Endpoint) stop() {
	old := e.dispatcher.local.current.Swap(nil)
	if old == nil {
		return
	}
	e.stopped = &stoppedEngine{epoch: old.Epoch, failure: failureOf(old.engine)}
	left, err := old.end(engine.ErrStopped)
	if err != nil || left > 0 {
		e.opt.Log.Warn("the engine did not stop cleanly", "epoch", old.Epoch, "calls", left, "error", err)
	}
}

// EngineFailed returns a channel that is closed when the current engine is broken and must be
// replaced; nil if there is no engine.
func (e *Endpoint) EngineFailed() <-chan struct{} {
	if s := e.dispatcher.local.current.Load(); s != nil {
		return s.engine.Failed()
	}
	return nil
}

// Close stops the engine, closes the connections to the other node, rejects waiting requests, and
// closes health and replica watches. It may be called before or after the gRPC servers are stopped.
// All later requests are rejected.
func (e *Endpoint) Close() error {
	e.spawning.Lock()
	e.endLife()
	e.spawning.Unlock()
	e.StopEngine()
	e.inner.close()
	e.background.Wait()
	return e.dispatcher.forwarder.Close()
}

// HeaderInfo is what response headers carry besides the revision. Zero fields are left as the
// engine set them.
type HeaderInfo struct {
	ClusterID uint64
	MemberID  uint64
	RaftTerm  uint64
}

// Waiting returns how many requests are waiting for a primary, or have waited and are being
// retried.
func (e *Endpoint) Waiting() int {
	return e.dispatcher.queue.Stats().Requests
}

// LastBacklog returns when a request that had to wait for a primary, or a likely follow-up to one,
// was last in progress.
func (e *Endpoint) LastBacklog() time.Time { return e.dispatcher.queue.LastBacklog() }

// PeerConn returns the connection to another node's peer address without waiting for it to come up.
// Forwarded requests share it, and the endpoint closes it.
func (e *Endpoint) PeerConn(target string) (grpc.ClientConnInterface, error) {
	conn, err := e.dispatcher.forwarder.Conn(target)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// AskPrimary reads from the primary with this node's own permissions.
func (e *Endpoint) AskPrimary(ctx context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	return e.dispatcher.forwarder.Range(ctx, r)
}
