package replica

import (
	"context"
	"fmt"
	"time"

	"kineshim/kineshim/auth"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/watch"
	rpc "kineshim/proto"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// catchUpTimeout is how long the primary waits until it has committed the newest row that the other
// node has already seen in its PostgreSQL. A commit in progress takes milliseconds.
const catchUpTimeout = 2 * time.Second

// followInterval is the time between two messages to the standby, unless a read there is waiting
// for the next one. The commits in between share one message, because a message costs both nodes as
// much CPU time as a few dozen commits in it. The first commit after a pause is sent immediately.
const followInterval = 5 * time.Millisecond

// Follow sends commits to the other node's Replica, while an engine serves here. Only durable
// changes are sent, so no gate is needed.
func (r *Replica) Follow(q *rpc.FollowRequest, stream grpc.ServerStreamingServer[rpc.FollowResponse]) error {
	e := r.serving.Load()
	if e == nil {
		return engine.Unavailable("this node is not the primary")
	}
	k := e.Keys
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	defer context.AfterFunc(e.Failure.Context(), cancel)()
	why, err := refusalReason(ctx, k, q)
	if err != nil {
		return err
	}
	if why == "" && q.Engine != 0 && q.Engine != e.ID && q.Revision > e.FirstRevision {
		why = fmt.Sprintf("it has revision %d from an earlier engine, but this one began at %d", q.Revision, e.FirstRevision)
	}
	if why != "" {
		r.log.Info("the other node must reload its replica", "why", why)
		return stream.Send(&rpc.FollowResponse{Refused: why, Revision: k.Committed()})
	}
	var sent *auth.State
	first := firstMessage(k, watch.Followed{Revision: q.Revision})
	first.Engine = e.ID
	if sent, err = describeAccess(k, first, sent); err != nil {
		return err
	}
	if err := stream.Send(first); err != nil {
		return err
	}
	err = k.Hub.Follow(ctx, q.Revision, func(f watch.Followed) error {
		m, err := encodeFollowed(f)
		if err != nil {
			return err
		}
		describe(k, m)
		if sent, err = describeAccess(k, m, sent); err != nil {
			return err
		}
		if err := stream.Send(m); err != nil {
			return err
		}
		interval := time.NewTimer(followInterval)
		defer interval.Stop()
		select {
		case <-interval.C:
		case <-e.Awaited():
		case <-ctx.Done():
		}
		return nil
	})
	if e.Failure.Context().Err() != nil {
		return engine.Unavailable("this node is no longer the primary")
	}
	return err
}

// refusalReason returns why the standby's replica can't follow this keyspace; "" if it can.
func refusalReason(ctx context.Context, k *keyspace.Keyspace, q *rpc.FollowRequest) (why string, err error) {
	if q.Lineage != 0 && q.Lineage != k.Lineage.Load() {
		return "it is a copy of another keyspace", nil // released
	}
	bounded, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	switch err := k.Reach(bounded, q.Revision); {
	case ctx.Err() != nil:
		return "", status.FromContextError(ctx.Err()).Err()
	case err != nil:
		return fmt.Sprintf("it is at revision %d, this node at %d", q.Revision, k.Committed()), nil
	case q.Revision+1 < k.Compacted():
		return fmt.Sprintf("it is at revision %d, and what follows is compacted", q.Revision), nil
	}
	if row := k.Index.LastID(q.Revision); row != q.Row {
		return fmt.Sprintf("its revision %d ends with row %d, here with %d", q.Revision, q.Row, row), nil
	}
	defer k.Hold()()
	// Below the compacted revision, the index may lack keys.
	if q.Digest != nil && q.Revision >= k.Compacted() && *q.Digest != k.Index.DigestAt(q.Revision) {
		return fmt.Sprintf("it has other keys at revision %d", q.Revision), nil
	}
	return "", nil
}

// firstMessage returns the first message.
func firstMessage(k *keyspace.Keyspace, f watch.Followed) *rpc.FollowResponse {
	m := &rpc.FollowResponse{Lineage: k.Lineage.Load(), Revision: f.Revision}
	describe(k, m)
	return m
}

func describe(k *keyspace.Keyspace, m *rpc.FollowResponse) {
	m.Swept = k.SweptRev.Load() // first, so that it is never ahead
	m.Compacted = k.Compacted()
}

// describeAccess adds access control to a message, if it has changed since sent, and returns what
// the other node then knows. It is at least as new as the commits in the message.
func describeAccess(k *keyspace.Keyspace, m *rpc.FollowResponse, sent *auth.State) (*auth.State, error) {
	s := k.Access()
	if s == sent {
		return sent, nil
	}
	wire, err := s.Marshal()
	if err != nil {
		return nil, status.Errorf(codes.Internal, "access control: %v", err)
	}
	m.Access = wire
	return s, nil
}

func encodeFollowed(f watch.Followed) (*rpc.FollowResponse, error) {
	m := &rpc.FollowResponse{Revision: f.Revision, Commits: make([]*rpc.FollowCommit, len(f.Commits))}
	for n, c := range f.Commits {
		commit := &rpc.FollowCommit{Revision: c.Revision, Events: make([]*rpc.FollowEvent, len(c.Events))}
		for i, e := range c.Events {
			event := &mvccpb.Event{Kv: e.Kv}
			if e.Deleted {
				event.Type = mvccpb.DELETE
			}
			wire, err := proto.Marshal(event)
			if err != nil {
				return nil, status.Errorf(codes.Internal, "revision %d: %v", c.Revision, err)
			}
			commit.Events[i] = &rpc.FollowEvent{Row: e.ID, Event: wire}
		}
		m.Commits[n] = commit
	}
	return m, nil
}
