package kineshim

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/forward"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/wire"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// interceptStream does for streams what interceptUnary does for calls.
func (e *Endpoint) interceptStream(from origin) grpc.StreamServerInterceptor {
	return func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
		if from == fromClients || from == fromInside {
			if err := e.streams.enter(); err != nil {
				return err
			}
			defer e.streams.leave()
		}
		if from == fromClients && e.opt.Streamed != nil && strings.HasPrefix(info.FullMethod, etcdServices) {
			ended := e.opt.Streamed(info.FullMethod)
			defer func() { ended(status.Code(err)) }()
		}
		if from == fromClients && info.FullMethod == engine.WatchMethod {
			defer e.watchClients.enter(ss.Context())()
		}
		ctx := from.context(ss.Context())
		ss = &contextStream{wire.Stream{ServerStream: ss}, caller.StreamSince(ctx, time.Now().Add(-caller.StreamAge(ctx)))}
		switch {
		case isConcurrency(info.FullMethod):
			return handler(srv, &contextStream{ss, e.forClient(ss.Context())})
		case !strings.HasPrefix(info.FullMethod, etcdServices):
			return handler(srv, ss)
		}
		ctx, reservation := e.budget.Reserve(ss.Context(), from.terms(ctx, true))
		defer reservation.Release()
		ss = &budgetStream{contextStream{ss, ctx}, reservation}
		switch {
		case from == fromPeer:
			return e.dispatcher.servePeerStream(ss, info.FullMethod)
		case info.FullMethod == engine.RangeStreamMethod:
			return e.dispatcher.rangeStream(ss)
		case e.opt.Replica != nil && info.FullMethod == engine.WatchMethod:
			return e.dispatcher.replica.watch(ss)
		case e.opt.Replica != nil && info.FullMethod == engine.KeepAliveMethod:
			return e.dispatcher.keepAlive(ss)
		}
		return e.dispatcher.serveClientStream(ss, info.FullMethod)
	}
}

// serveClientStream serves or forwards a client's stream. One that can't start waits like a call.
// Once started, it closes with the session or route that serves it.
func (d *dispatcher) serveClientStream(ss grpc.ServerStream, method string) error {
	ticket := d.queue.NewTicket(nil)
	defer d.queue.Leave(&ticket)
	for {
		begun, err := d.tryStream(ss, method)
		if begun || !engine.NotDone(err) {
			return err
		}
		if ended := d.queue.Wait(ss.Context(), &ticket, nil); ended != nil {
			return ticket.Reject(err, false, ended)
		}
		d.queue.Leave(&ticket) // a stream may last for months
	}
}

// tryStream runs a stream over the current route. If begun is false, nothing was received from ss.
func (d *dispatcher) tryStream(ss grpc.ServerStream, method string) (begun bool, err error) {
	route := d.router.Route()
	switch {
	case route.Local:
		return d.local.serveStream(ss, method, route, 0)
	case route.Target != "":
		return d.forwarder.Stream(ss, method, route)
	}
	return false, engine.Unavailable(forward.NoRoute(route))
}

// servePeerStream is servePeer for a stream.
func (d *dispatcher) servePeerStream(ss grpc.ServerStream, method string) error {
	ss.SetTrailer(metadata.Pairs(caller.AnsweredKey, d.node))
	epoch, _, err := caller.TargetOf(ss.Context())
	if err != nil {
		return err
	}
	begun := false
	if route := d.router.Route(); route.Local {
		begun, err = d.local.serveStream(ss, method, route, epoch)
	} else {
		err = engine.Unavailable(errNotPrimary.Error())
	}
	if !begun && engine.NotDone(err) {
		ss.SetTrailer(metadata.Pairs(caller.NotDoneKey, d.node))
	}
	return err
}

// contextStream overrides a stream's context.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context returns the overriding context.
func (s *contextStream) Context() context.Context { return s.ctx }

// budgetStream makes each large message wait for memory.
type budgetStream struct {
	contextStream
	reservation *membudget.Reservation
}

// SendMsg sends a message once it is admitted.
func (s *budgetStream) SendMsg(m any) error {
	m, err := s.reservation.Admit(s.ctx, m, wire.SizeOf(m))
	if err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

// maxStreams limits the streams of all clients together, mostly watches and keep-alives, which take
// about 20 KB each when idle. That is more than two per client at the default connection limits.
const maxStreams = 50_000

// errTooManyStreams rejects a stream. Clients retry automatically.
var errTooManyStreams = status.Error(codes.Unavailable, "etcdserver: too many streams are open at this node")

// streamLimit counts the clients' streams.
type streamLimit struct{ open atomic.Int64 }

// enter counts a stream until leave is called, or rejects it.
func (s *streamLimit) enter() error {
	if s.open.Add(1) > maxStreams {
		s.open.Add(-1)
		return errTooManyStreams
	}
	return nil
}

func (s *streamLimit) leave() { s.open.Add(-1) }
