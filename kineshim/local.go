package kineshim

import (
	"context"
	"errors"
	"sync/atomic"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/waitqueue"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// localServer serves calls and streams from this node's engine, behind the gate.
type localServer struct {
	gate   Gate
	router Router
	header headerFunc
	queue  *waitqueue.Queue
	// current is the session whose engine serves, or nil.
	current atomic.Pointer[session]
}

// enterGate asks the gate for a token and returns the session that the token belongs to.
func (l *localServer) enterGate() (Token, *session, error) {
	token, err := l.gate.Enter()
	if err != nil {
		return Token{}, nil, engine.Unavailable(err.Error())
	}
	s := l.current.Load()
	if s == nil {
		return Token{}, nil, engine.Unavailable(errNoEngine.Error())
	}
	if token.Epoch != s.Epoch || token.Generation != s.Generation {
		return Token{}, nil, engine.Unavailable(errOtherSession.Error())
	}
	return token, s, nil
}

// serve runs a unary call in the local engine. The order matters: enter the gate, read the data,
// check the gate, respond. Errors are checked like data: a failed compare or a compacted revision
// can be stale too.
func (l *localServer) serve(ctx context.Context, c *call) (any, error) {
	token, s, err := l.enterGate()
	if err != nil {
		return nil, err
	}
	if c.epoch != 0 && c.epoch != token.Epoch {
		return nil, engine.Unavailable(errOtherEpoch.Error())
	}
	if err := s.beginCall(); err != nil {
		return nil, err
	}
	c.session, c.ranIn = s, s.Epoch
	membudget.CancelOn(ctx, s.ctx.Done())
	c.header, c.trailer = nil, nil
	if s.inline {
		return l.serveInline(ctx, c, s, token)
	}
	req, attempt := c.req, c.attempt
	callCtx, cancel := callContext(ctx, c, s)
	done := make(chan engine.Result, 1)
	go func() {
		defer s.endCall()
		defer s.writes.begin(req)()
		defer cancel()
		// This result stands if the engine exits the goroutine, as kine does on a fatal error.
		result := engine.Result{Err: engine.InDoubt(engine.ErrBroken.Error())}
		defer func() { done <- result }()
		result = engine.Invoke(callCtx, s.engine, req, attempt)
		s.writes.answered(result.Response)
	}()
	var result engine.Result
	select {
	case result = <-done:
	case <-ctx.Done():
		// The client is gone. The goroutine above belongs to the session, and completes or fails the
		// write.
		return nil, engine.ContextError(ctx.Err())
	}
	return l.checkGate(ctx, c, token, result)
}

// serveInline calls an InlineEngine on the request's goroutine.
func (l *localServer) serveInline(ctx context.Context, c *call, s *session, token Token) (any, error) {
	defer s.endCall()
	callCtx := ctx
	if _, ends := ctx.Deadline(); !ends && c.kind != readOnly { // closing the session stops a read
		var cancel context.CancelFunc
		callCtx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
	}
	return l.checkGate(ctx, c, token, engine.Invoke(caller.ClientAuthority(callCtx), s.engine, c.req, c.attempt))
}

// checkGate returns the result if the gate is still open.
func (l *localServer) checkGate(ctx context.Context, c *call, token Token, result engine.Result) (any, error) {
	var err error
	if result.Err != nil {
		err = callError(ctx, result.Err, c.kind != readOnly)
	}
	if closed := l.passGate(ctx, c, token, result, err); closed != nil {
		if status.Code(err) == codes.Unavailable {
			return nil, err
		}
		if errors.Is(closed, ctx.Err()) {
			return nil, engine.ContextError(closed)
		}
		why := errTokenDead.Error() + " before the response could be sent: " + closed.Error()
		if c.kind == readOnly {
			return nil, engine.Unavailable(why)
		}
		return nil, engine.InDoubt(why)
	}
	if err != nil {
		return nil, err
	}
	l.header.fill(result.Response)
	return result.Response, nil
}

// passGate returns nil once the result may be sent. err is the client's error for it.
func (l *localServer) passGate(ctx context.Context, c *call, token Token, result engine.Result, err error) error {
	if !c.needsConfirmation(result.Response, err) {
		closed := c.session.mayAnswer(l.gate, token, result.Gathered)
		if closed != nil && l.waitForGate(ctx, c, token, err) {
			return nil
		}
		return closed
	}

	for {
		closed := l.gate.Confirm(ctx, token, c.peerTerm)
		if closed == nil || !l.waitForGate(ctx, c, token, err) {
			return closed
		}
	}
}

// waitForGate waits for the gate to reopen, and gives up when the session closes. It doesn't wait
// for a read, which can simply be retried, or for an Unavailable error.
func (l *localServer) waitForGate(ctx context.Context, c *call, token Token, err error) bool {
	if c.kind == readOnly || status.Code(err) == codes.Unavailable || ctx.Err() != nil {
		return false
	}
	gate, s := l.gate, c.session
	due := func(waitqueue.Destination) bool { return gate.Check(token) == nil || s.ctx.Err() != nil }
	if l.queue.Wait(ctx, &c.ticket, due) != nil {
		return false
	}
	return gate.Check(token) == nil
}

// callContext returns the context of an engine call. For a write it outlives the client. For a read
// it is also canceled with the session.
func callContext(ctx context.Context, c *call, s *session) (context.Context, context.CancelFunc) {
	write := c.kind != readOnly
	if write {
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	unhook := func() bool { return true }
	if !write {
		unhook = context.AfterFunc(s.ctx, cancel)
	}
	return caller.ClientAuthority(ctx), func() { unhook(); cancel() }
}

// callError maps an engine's error. If the engine's context is done but the client's isn't, the
// call timed out or the session closed, and the outcome of a write is unknown.
func callError(ctx context.Context, err error, write bool) error {
	if ctx.Err() != nil {
		return engine.ContextError(ctx.Err())
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		const why = "the engine stopped or timed out"
		if write {
			return engine.InDoubt(why)
		}
		return engine.Unavailable(why)
	}
	return engine.ClientError(err)
}

// headerFunc is Options.HeaderInfo.
type headerFunc func() HeaderInfo

// fill sets the cluster ID, the member ID and the Raft term in a response's header, if it has
// one.
func (f headerFunc) fill(response any) {
	with, ok := response.(interface {
		GetHeader() *etcdserverpb.ResponseHeader
	})
	if !ok || f == nil {
		return
	}
	header := with.GetHeader()
	if header == nil {
		return
	}
	info := f()
	if info.ClusterID != 0 {
		header.ClusterId = info.ClusterID
	}
	if info.MemberID != 0 {
		header.MemberId = info.MemberID
	}
	if info.RaftTerm != 0 {
		header.RaftTerm = info.RaftTerm
	}
}
