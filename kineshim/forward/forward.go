// Package forward sends a standby's calls and streams to the primary, and reports whether one that
// failed may have reached it.
package forward

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"kineshim/internal/serving"
	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/waitqueue"
	"kineshim/kineshim/wire"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// Config connects a Forwarder to its endpoint.
type Config struct {
	// Node is this node's name.
	Node   string
	Router interface{ Route() serving.Route }
	// Term returns this node's Raft term, which saves the primary a heartbeat for a forwarded read.
	Term func() uint64
	// Queue is where a write waits when its route has been replaced.
	Queue *waitqueue.Queue
	// DialOptions are added to those of every connection.
	DialOptions []grpc.DialOption
	// Life is canceled when the endpoint closes. Spawn runs a goroutine that the endpoint waits for,
	// and returns false if it is closed.
	Life  context.Context
	Spawn func(func()) bool
}

// Forwarder forwards calls and streams. It is safe for concurrent use.
type Forwarder struct {
	cfg Config
	// lastRoute is the lifetime of the most recently used route.
	lastRoute atomic.Pointer[routeLifetime]

	// Targets come from the configuration, so there are few connections.
	mu     sync.Mutex // guards the fields below
	open   map[string]*grpc.ClientConn
	closed bool
}

// New returns a Forwarder, which must not be copied once it is in use.
func New(cfg Config) Forwarder { return Forwarder{cfg: cfg} }

// Reply is the primary's undecoded response. Header and Trailer may also come with an error.
type Reply struct {
	Frame           *wire.Frame
	Header, Trailer metadata.MD
}

// Call forwards a unary call. write is the call's ticket, or nil if it only reads (see WithRoute).
func (f *Forwarder) Call(
	ctx context.Context, route serving.Route, method string, req any, attempt engine.Attempt, write *waitqueue.Ticket,
) (Reply, error) {
	conn, err := f.Connected(route.Target)
	if err != nil {
		return Reply{}, err
	}
	out, cancel := f.WithRoute(f.outgoing(ctx, route, attempt), route, write)
	defer cancel(nil)
	// gRPC fills this in at the end of the call if the call had a stream, which it has once its
	// headers were handed to the connection. gRPC itself retries, once, a stream that the server has
	// certainly not processed.
	var stream peer.Peer
	var header, trailer metadata.MD
	response := new(wire.Frame)
	err = conn.Invoke(out, method, req, response, grpc.Header(&header), grpc.Trailer(&trailer), grpc.Peer(&stream))
	if err != nil {
		failed := failure{target: route.Target, sent: stream.Addr != nil, routeEnded: RouteEnded(out)}
		failed.answered, failed.notDone = answeredBy(trailer)
		return Reply{Header: header, Trailer: trailer}, failed.error(ctx, err)
	}
	return Reply{response, header, trailer}, nil
}

func (f *Forwarder) outgoing(ctx context.Context, route serving.Route, attempt engine.Attempt) context.Context {
	return caller.Outgoing(ctx, f.cfg.Node, f.cfg.Term(), route.Epoch, attempt)
}

// Range reads from the primary on this node's own behalf, so it needs no permission.
func (f *Forwarder) Range(ctx context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	route := f.cfg.Router.Route()
	if route.Target == "" {
		return nil, engine.Unavailable(NoRoute(route))
	}
	conn, err := f.Connected(route.Target)
	if err != nil {
		return nil, err
	}
	ctx = f.outgoing(caller.AsOperator(ctx), route, engine.Attempt{})
	out, cancel := f.WithRoute(ctx, route, nil)
	defer cancel(nil)
	return etcdserverpb.NewKVClient(conn).Range(out, r)
}

// Connected returns the connection to a target. It fails while that is still connecting, so that
// callers wait in the wait queue, which has limits.
func (f *Forwarder) Connected(target string) (*grpc.ClientConn, error) {
	conn, err := f.Conn(target)
	if err != nil {
		return nil, engine.Unavailable("forwarding to " + target + ": " + err.Error())
	}
	switch conn.GetState() {
	case connectivity.Idle:
		conn.Connect()
		fallthrough
	case connectivity.Connecting:
		return nil, engine.Unavailable("forwarding to " + target + ": not connected yet")
	}
	return conn, nil
}

// answeredBy reads the trailer of a forwarded call.
func answeredBy(trailer metadata.MD) (answered, notDone bool) {
	return len(trailer.Get(caller.AnsweredKey)) > 0, len(trailer.Get(caller.NotDoneKey)) > 0
}

// Stream relays a stream to the primary, frame by frame in both directions. If begun is false,
// nothing was received from ss.
func (f *Forwarder) Stream(ss grpc.ServerStream, method string, route serving.Route) (begun bool, err error) {
	conn, err := f.Connected(route.Target)
	if err != nil {
		return false, err
	}
	out, cancel := f.WithRoute(f.outgoing(ss.Context(), route, engine.Attempt{}), route, nil)
	defer cancel(nil)
	// Always bidirectional: on the wire, a single request is just a message followed by a half-close.
	desc := &grpc.StreamDesc{StreamName: method, ServerStreams: true, ClientStreams: true}
	cs, err := conn.NewStream(out, desc, method)
	if err != nil {
		return false, failure{target: route.Target, routeEnded: RouteEnded(out)}.error(ss.Context(), err)
	}
	// The goroutine exits with the stream: gRPC cancels a pending receive once the handler returns.
	go pumpRequests(ss, cs, cancel)
	err = pumpResponses(cs, ss)
	trailer := cs.Trailer()
	ss.SetTrailer(caller.ResponseMetadata(trailer))
	if cause := context.Cause(out); err != nil && ss.Context().Err() == nil && isStatus(cause) {
		return true, cause // receiving from the client failed, for example on an oversized message
	}
	failed := failure{target: route.Target, sent: true, routeEnded: RouteEnded(out)}
	failed.answered, failed.notDone = answeredBy(trailer)
	return true, failed.error(ss.Context(), err)
}

// pumpRequests relays the client's messages until it closes its side or the stream closes.
func pumpRequests(ss grpc.ServerStream, cs grpc.ClientStream, cancel context.CancelCauseFunc) {
	for {
		f := new(wire.Frame)
		switch err := ss.RecvMsg(f); {
		case err == io.EOF:
			_ = cs.CloseSend() // always nil
			return
		case err != nil:
			cancel(err)
			return
		}
		if cs.SendMsg(f) != nil {
			return // pumpResponses gets the reason
		}
	}
}

// pumpResponses relays the primary's messages until its stream closes. It returns nil on a clean
// close.
func pumpResponses(cs grpc.ClientStream, ss grpc.ServerStream) error {
	header, err := cs.Header()
	if err != nil {
		return err
	}
	if err := ss.SetHeader(caller.ResponseMetadata(header)); err != nil {
		return err
	}
	for {
		f := new(wire.Frame)
		switch err := cs.RecvMsg(f); {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
		if err := ss.SendMsg(f); err != nil {
			return err
		}
	}
}

func isStatus(err error) bool {
	_, ok := status.FromError(err)
	return err != nil && ok
}

// RouteEnded reports whether a context from WithRoute was canceled because its route closed.
func RouteEnded(out context.Context) bool { return errors.Is(context.Cause(out), ErrRouteEnded) }
