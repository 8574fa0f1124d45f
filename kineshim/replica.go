package kineshim

import (
	"context"
	"errors"
	"sync"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/waitqueue"
	"kineshim/kineshim/wire"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// replicaServer serves reads and watches from this node's replica.
type replicaServer struct {
	data        engine.Replica // nil if the node has none
	router      Router
	header      headerFunc
	queue       *waitqueue.Queue
	life        context.Context // the endpoint's
	readIndexer readIndexer
	leader      leaderMonitor
}

const (
	// compactionTimeout limits how long a forwarded Compact waits for the replica, which usually
	// follows within a millisecond.
	compactionTimeout = 10 * time.Second
	compactionPoll    = 2 * time.Millisecond
)

// lacksCompaction reports whether the replica would still serve revisions below a compacted one.
func (rs *replicaServer) lacksCompaction(revision int64) bool {
	if rs.data == nil {
		return false
	}
	compacted, ok := rs.data.Compacted()
	return ok && compacted < revision
}

// awaitCompaction waits until the replica has applied a compaction that the primary has
// acknowledged. Watches and serializable reads never ask the primary, and must fail once the client
// has the response.
func (rs *replicaServer) awaitCompaction(ctx context.Context, revision int64) error {
	for deadline := time.Now().Add(compactionTimeout); rs.lacksCompaction(revision); {
		if time.Now().After(deadline) {
			return status.Error(codes.Unavailable, "etcdserver: the primary has compacted, but this node is behind")
		}
		select {
		case <-time.After(compactionPoll):
		case <-ctx.Done():
			return engine.ContextError(ctx.Err())
		}
	}
	return nil
}

// readPermitted reads from the replica if it has the primary's history, and the caller is authorized.
// It checks both again afterwards, because the replica may have been reloaded, and the data may have
// been written after the permission was revoked.
func (rs *replicaServer) readPermitted(ctx context.Context, req any, at readPoint) (any, error) {
	if err := rs.checkRead(ctx, req, at); err != nil {
		return nil, err
	}

	response, err := rs.read(ctx, req, at.revision)
	if err != nil {
		return nil, err
	}

	if err := rs.checkRead(ctx, req, at); err != nil {
		return nil, err
	}
	return response, nil
}

// checkRead returns nil if the replica may answer. Its revision alone doesn't show that: after a forced
// promotion or a split, it may have other writes than the primary under the same revisions.
func (rs *replicaServer) checkRead(ctx context.Context, req any, at readPoint) error {
	if at.engine != 0 && rs.data.Source() != at.engine {
		return engine.ErrNotInReplica
	}
	return rs.data.Permit(ctx, req, at.access)
}

func (rs *replicaServer) read(ctx context.Context, req any, atLeast int64) (any, error) {
	membudget.CancelOn(ctx, rs.life.Done())
	switch r := req.(type) {
	case *etcdserverpb.RangeRequest:
		return rs.data.Range(ctx, r, atLeast)
	case *etcdserverpb.TxnRequest:
		return rs.data.Txn(ctx, r, atLeast)
	case *etcdserverpb.HashKVRequest:
		return rs.data.HashKV(ctx, r, atLeast)
	case *etcdserverpb.HashRequest:
		return rs.data.Hash(ctx, atLeast)
	}
	return nil, engine.ErrNotInReplica
}

// watch serves a watch stream from the replica, on the primary and the standby alike. It waits for
// the replica to load.
func (rs *replicaServer) watch(ss grpc.ServerStream) error {
	ctx, cancel := context.WithCancelCause(ss.Context())
	defer cancel(nil)
	unhook := context.AfterFunc(rs.life, func() { cancel(engine.ErrStopped) })
	defer unhook()
	ticket := rs.queue.NewTicket(nil)
	defer rs.queue.Leave(&ticket)
	if wantsLeader(ctx) {
		var checking sync.WaitGroup
		defer checking.Wait()
		defer cancel(nil)
		checking.Go(func() { rs.leader.endWithoutLeader(ctx, cancel) })
	}
	stream := &replicaStream{ServerStream: ss, server: rs, ctx: ctx}
	for {
		err := rs.data.Watch(stream)
		if !errors.Is(err, engine.ErrNotInReplica) {
			return streamError(ss.Context(), ctx, err)
		}
		loaded := func(waitqueue.Destination) bool { return rs.data.Position() > 0 }
		if gaveUp := rs.queue.Wait(ctx, &ticket, loaded); gaveUp != nil {
			return ticket.Reject(engine.Unavailable(err.Error()), false, gaveUp)
		}
		rs.queue.Leave(&ticket) // a watch may last for months
	}
}

// replicaStream is a watch stream served from the replica. It needs no gate, since the replica only
// publishes durable data.
type replicaStream struct {
	grpc.ServerStream
	server *replicaServer
	ctx    context.Context
}

var _ etcdserverpb.Watch_WatchServer = (*replicaStream)(nil)

// Context is canceled when the stream or the endpoint closes.
func (s *replicaStream) Context() context.Context { return s.ctx }

// Send sends a response with a complete header.
func (s *replicaStream) Send(r *etcdserverpb.WatchResponse) error { return s.SendMsg(r) }

// SendMsg is Send.
func (s *replicaStream) SendMsg(m any) error {
	s.server.header.fill(m)
	return s.ServerStream.SendMsg(m)
}

// Recv receives the client's next request.
func (s *replicaStream) Recv() (*etcdserverpb.WatchRequest, error) {
	r := new(etcdserverpb.WatchRequest)
	if err := s.ServerStream.RecvMsg(r); err != nil {
		return nil, err
	}
	if r.GetCreateRequest() != nil && s.server.data.Guarded() {
		s.server.syncPermissions(s.ctx)
	}
	return r, nil
}

// syncPermissions waits until the replica has the primary's durable users and permissions, so that
// a new watch can't use a revoked permission. If the primary is unreachable, the replica uses what
// it has, as etcd always does.
func (rs *replicaServer) syncPermissions(ctx context.Context) {
	if rs.router.Route().Target == "" {
		return
	}
	if at, err := rs.readIndexer.revision(ctx); err == nil {
		_ = rs.data.Permit(ctx, nil, at.access) // only waits: creating the watch checks the permission
	}
}

// ownStatus turns the primary's status into this member's, except for the leader and the errors.
// Clients compare the member ID with the leader's to find the leader.
func (rs *replicaServer) ownStatus(ctx context.Context, primary *wire.Frame) (any, error) {
	s := new(etcdserverpb.StatusResponse)
	if err := primary.Decode(s); err != nil {
		return nil, status.Errorf(codes.Internal, "decode the primary's status: %v", err)
	}
	if rs.data != nil {
		rs.data.OwnStatus(ctx, s)
	}
	rs.header.fill(s)
	return s, nil
}
