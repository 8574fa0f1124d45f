package kineshim

import (
	"context"
	"errors"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/forward"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// maxWaits limits how many times in a row, for one message, Gate.Wait may succeed and Gate.Check
// then fail. A gate that exceeds it is inconsistent.
const maxWaits = 100

// serveStream runs a stream in the local engine. It returns as soon as the engine closes the
// stream, the client disconnects, the session closes or the token is dead. The engine's handler may
// still be blocked in a receive then; gRPC unblocks it, and the session waits for it. epoch is the
// epoch that the caller addressed; 0 matches any. If begun is false, nothing was received from ss.
func (l *localServer) serveStream(
	ss grpc.ServerStream, method string, route Route, epoch uint64,
) (begun bool, err error) {
	token, s, err := l.enterGate()
	if err != nil {
		return false, err
	}
	if epoch != 0 && epoch != token.Epoch {
		return false, engine.Unavailable(errOtherEpoch.Error())
	}
	if err := s.beginStream(); err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancelCause(ss.Context())
	defer cancel(nil)
	unhook := context.AfterFunc(s.ctx, func() { cancel(context.Cause(s.ctx)) })
	defer unhook()
	local := &localStream{ServerStream: ss, server: l, token: token, cancel: cancel, ctx: caller.ClientAuthority(ctx)}
	result := make(chan error, 1)
	go func() {
		defer s.endStream()
		err := engine.Unavailable(engine.ErrBroken.Error())
		defer func() {
			result <- err
			cancel(nil)
		}()
		err = engine.ServeStream(s.engine, method, local)
	}()
	l.untilRouteEnds(ctx, cancel, token, route)
	select {
	case err := <-result:
		return true, streamError(ss.Context(), ctx, err)
	default:
		return true, streamError(ss.Context(), ctx, context.Cause(ctx))
	}
}

// untilRouteEnds blocks until ctx is done. On each route change it asks the gate whether the stream
// may continue, and cancels ctx if not.
func (l *localServer) untilRouteEnds(ctx context.Context, cancel context.CancelCauseFunc, token Token, route Route) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-route.Done:
		}
		if err := l.gate.Wait(ctx, token); err != nil {
			cancel(errTokenDead)
			return
		}
		// The token is valid, and is checked again for every message. So the stream may continue even
		// if the router, which learns slightly later that the gate has opened, has no new route yet.
		next := l.router.Route()
		if next.Done == route.Done {
			cancel(forward.ErrRouteEnded)
			return
		}
		route = next
	}
}

// streamError returns a closed stream's status. inner is the context that the endpoint cancels; its
// cause is the reason.
func streamError(client, inner context.Context, err error) error {
	if client.Err() != nil {
		return engine.ContextError(client.Err())
	}
	if cause := context.Cause(inner); errors.Is(cause, rpctypes.ErrGRPCNoLeader) {
		return cause
	}
	for _, cause := range []error{errTokenDead, forward.ErrRouteEnded, engine.ErrStopped, engine.ErrBroken} {
		if errors.Is(context.Cause(inner), cause) {
			return engine.Unavailable(cause.Error())
		}
	}
	if errors.Is(err, context.Canceled) {
		return engine.Unavailable(engine.ErrStopped.Error())
	}
	return engine.ClientError(err)
}

// localStream checks the gate for every message. As with any gRPC stream, SendMsg must not be
// called concurrently.
type localStream struct {
	grpc.ServerStream
	server *localServer
	token  Token
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// Context is canceled when the stream must close.
func (s *localStream) Context() context.Context { return s.ctx }

// SendMsg sends a message if the gate is still open after its data was read. Otherwise it waits for
// the gate to reopen, or closes the stream if it never will.
func (s *localStream) SendMsg(m any) error {
	if err := s.pass(m); err != nil {
		return err
	}
	s.server.header.fill(m)
	return s.ServerStream.SendMsg(m)
}

func (s *localStream) pass(m any) error {
	for range maxWaits {
		if s.ctx.Err() != nil {
			return engine.Unavailable(engine.ErrStopped.Error())
		}
		if s.check(m) == nil {
			return nil
		}
		if s.server.gate.Wait(s.ctx, s.token) != nil {
			break
		}
	}
	s.cancel(errTokenDead)
	return engine.Unavailable(errTokenDead.Error())
}

func (s *localStream) check(m any) error {
	if reportsMissingLease(m) {
		return s.server.gate.Confirm(s.ctx, s.token, 0)
	}
	return s.server.gate.Check(s.token)
}
