package kineshim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/forward"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// readIndexTimeout limits a request for the primary's revision. The route to an unresponsive
// primary usually closes sooner.
const readIndexTimeout = 2 * time.Second

// readIndexer asks the primary for its newest durable revision, which Raft calls a read index. At
// most one request is in flight, and all reads that arrive meanwhile share the next.
type readIndexer struct {
	gate      Gate
	router    Router
	forwarder *forward.Forwarder
	life      context.Context // the endpoint's
	spawn     func(func()) bool

	mu   sync.Mutex    // guards the fields below
	next *indexRequest // not sent yet, or nil
	busy bool          // run is running

	// stream is owned by run. It is nil until needed.
	stream *indexStream
}

// indexRequest is one request. Its result may be read once done is closed.
type indexRequest struct {
	done     chan struct{}
	revision readPoint
	err      error
}

// readPoint is what the replica must have applied: revision, compaction, and users and permissions.
type readPoint struct {
	revision, compacted int64
	access              engine.AccessPoint
	// engine is the ID of the engine whose history that is; 0 if it is unknown.
	engine int64
}

// revision returns a revision that was durable on the primary at some moment during this call. It
// fails with ctx's error, Unavailable, or Unimplemented if the primary's engine reports no
// revision.
func (a *readIndexer) revision(ctx context.Context) (readPoint, error) {
	q := a.join()
	if q == nil {
		return readPoint{}, engine.Unavailable(engine.ErrStopped.Error())
	}
	select {
	case <-q.done:
		return q.revision, q.err
	case <-ctx.Done():
		return readPoint{}, engine.ContextError(ctx.Err())
	}
}

// join returns the request to be sent next; nil if the endpoint is closed.
func (a *readIndexer) join() *indexRequest {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.next == nil {
		a.next = &indexRequest{done: make(chan struct{})}
	}
	if !a.busy {
		if !a.spawn(a.run) {
			return nil
		}
		a.busy = true
	}
	return a.next
}

// run sends requests until none is left.
func (a *readIndexer) run() {
	for {
		a.mu.Lock()
		q := a.next
		a.next = nil
		a.busy = q != nil
		a.mu.Unlock()
		if q == nil {
			return
		}
		q.revision, q.err = a.ask()
		close(q.done)
	}
}

// indexStream carries requests to one primary in one epoch. A unary call per request would cost
// more than the reads that share it.
type indexStream struct {
	route  Route
	ctx    context.Context
	cancel context.CancelCauseFunc
	stream pb.Reads_ReadIndexClient
}

// ask sends one request to whichever node is the primary now.
func (a *readIndexer) ask() (readPoint, error) {
	term := a.gate.Term() // after the last read has joined the request
	route := a.router.Route()
	if route.Target == "" {
		a.disconnect()
		return readPoint{}, engine.Unavailable(forward.NoRoute(route))
	}
	if l := a.stream; l != nil &&
		(l.ctx.Err() != nil || l.route.Done != route.Done && !forward.SamePrimary(l.route, route)) {
		a.disconnect()
	}
	if l := a.stream; l != nil {
		revision, err := l.ask(term)
		if err == nil || l.ctx.Err() != nil {
			return revision, err
		}
		a.disconnect() // the connection may have broken while it was idle
	}
	var err error
	if a.stream, err = a.openIndexStream(route); err != nil {
		return readPoint{}, err
	}
	revision, err := a.stream.ask(term)
	if err != nil {
		a.disconnect()
	}
	return revision, err
}

// disconnect closes the stream, if there is one.
func (a *readIndexer) disconnect() {
	if a.stream != nil {
		a.stream.cancel(nil)
		a.stream = nil
	}
}

// openIndexStream opens a stream that closes when the primary changes or the endpoint closes.
func (a *readIndexer) openIndexStream(route Route) (*indexStream, error) {
	conn, err := a.forwarder.Connected(route.Target)
	if err != nil {
		return nil, err
	}
	md := metadata.MD{}
	caller.SetTarget(md, route.Epoch, engine.Attempt{})
	ctx, cancel := a.forwarder.WithRoute(metadata.NewOutgoingContext(a.life, md), route, nil)
	stream, err := pb.NewReadsClient(conn).ReadIndex(ctx)
	if err != nil {
		cancel(nil)
		return nil, engine.Unavailable(fmt.Sprintf("asking %s for its revision: %s", route.Target,
			status.Convert(err).Message()))
	}
	return &indexStream{route, ctx, cancel, stream}, nil
}

// errIndexTimeout is the cause with which a stream is canceled after readIndexTimeout.
var errIndexTimeout = errors.New("timed out waiting for the primary's revision")

// ask sends one request and waits for the response. After an error the stream is unusable.
func (l *indexStream) ask(term uint64) (readPoint, error) {
	timeout := time.AfterFunc(readIndexTimeout, func() { l.cancel(errIndexTimeout) })
	defer timeout.Stop()
	// An error from Send only says that the stream is closed; Recv returns the reason.
	_ = l.stream.Send(&pb.ReadIndexRequest{Term: term})
	answer, err := l.stream.Recv()
	switch {
	case err == nil:
		at := readPoint{answer.Revision, answer.Compacted, engine.AccessPoint{Version: answer.Access}, answer.Engine}
		if answer.UnixMilli != 0 {
			at.access.Clock = time.Until(time.UnixMilli(answer.UnixMilli))
		}
		return at, nil
	case status.Code(err) == codes.Unimplemented:
		return readPoint{}, err
	case forward.RouteEnded(l.ctx):
		return readPoint{}, engine.Unavailable(forward.ErrRouteEnded.Error())
	case errors.Is(context.Cause(l.ctx), errIndexTimeout):
		return readPoint{}, engine.Unavailable(errIndexTimeout.Error())
	}
	return readPoint{}, engine.Unavailable(fmt.Sprintf("asking %s for its revision: %s", l.route.Target,
		status.Convert(err).Message()))
}

// readsServer answers the other node's requests.
type readsServer struct {
	pb.UnimplementedReadsServer
	local *localServer
}

// Reads returns the service from which the standby gets this node's revision while this node is the
// primary. Register it on the peer server.
func (e *Endpoint) Reads() pb.ReadsServer { return readsServer{local: &e.dispatcher.local} }

// ReadIndex answers each request with the engine's revision. It changes nothing, so every failure
// is safe to retry.
func (s readsServer) ReadIndex(stream pb.Reads_ReadIndexServer) error {
	epoch, _, err := caller.TargetOf(stream.Context())
	if err != nil {
		return err
	}
	for {
		request, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		at, err := s.revision(stream.Context(), epoch, request.GetTerm())
		if err != nil {
			return err
		}
		err = stream.Send(&pb.ReadIndexResponse{
			Revision: at.revision, Compacted: at.compacted, Access: at.access.Version, UnixMilli: time.Now().UnixMilli(),
			Engine: at.engine,
		})
		if err != nil {
			return err
		}
	}
}

// revision returns the newest durable revision if this node is the primary of the epoch; 0 matches
// any epoch.
func (s readsServer) revision(ctx context.Context, epoch, peerTerm uint64) (at readPoint, err error) {
	token, session, err := s.local.enterGate()
	if err != nil {
		return at, err
	}
	if epoch != 0 && epoch != token.Epoch {
		return at, engine.Unavailable(errOtherEpoch.Error())
	}
	eng, ok := session.engine.(interface{ Revision() int64 })
	if !ok {
		return at, status.Error(codes.Unimplemented, "the engine has no revision to report")
	}
	at.revision = eng.Revision()
	if c, ok := session.engine.(interface{ CompactedRevision() int64 }); ok {
		at.compacted = c.CompactedRevision()
	}
	if access, ok := session.engine.(interface{ AccessVersion() uint64 }); ok {
		at.access.Version = access.AccessVersion()
	}
	if e, ok := session.engine.(interface{ EngineID() int64 }); ok {
		at.engine = e.EngineID()
	}
	select {
	case <-session.engine.Failed(): // after a restore, the next engine has different data
		return at, engine.Unavailable(engine.ErrBroken.Error())
	default:
	}
	if err := s.local.gate.Confirm(ctx, token, peerTerm); err != nil {
		return at, engine.Unavailable(errTokenDead.Error() + ": " + err.Error())
	}
	return at, nil
}
