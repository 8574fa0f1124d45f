package control

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/failover/datanode"
	"kineshim/failover/report"
	"kineshim/internal/damage"
	"kineshim/internal/timers"
	pb "kineshim/proto"
)

const (
	// verifyPoll is how often a scrub's progress is sent.
	verifyPoll = 200 * time.Millisecond
	// scrubStartTimeout is how long a request waits for a node that can't scrub yet. It covers a restart
	// of PostgreSQL.
	scrubStartTimeout = 10 * time.Second
)

// Verify handles shimctl verify: it scrubs both copies at the same time.
func (s Server) Verify(q *pb.VerifyRequest, stream pb.Control_VerifyServer) error {
	var sending sync.Mutex
	send := func(r *pb.VerifyResponse) error {
		sending.Lock()
		defer sending.Unlock()
		return stream.Send(r)
	}
	other := make(chan error, 1)
	go func() { other <- verifyOther(stream.Context(), s.Node, q, send) }()
	return errors.Join(verifyOwn(stream.Context(), s.Node, q, send), <-other)
}

// Verify scrubs this node's copy for an operator at the other node.
func (s PeerServer) Verify(q *pb.VerifyRequest, stream pb.Peer_VerifyServer) error {
	return verifyOwn(stream.Context(), s.Node, q, stream.Send)
}

// verifyOwn waits for a scrub that starts after the call, and sends its progress and its result.
func verifyOwn(ctx context.Context, n *datanode.Node, q *pb.VerifyRequest, send func(*pb.VerifyResponse) error) error {
	n.Log.Info("verifying the data at an operator's request", "operator", q.Operator)
	began, number := n.View(), n.RequestScrub()
	lastAble := began.Now
	for timers.Sleep(ctx, verifyPoll) {
		v := n.View()
		found, unable := v.Postgres.Data.Damage, v.CannotScrub()
		if unable == "" {
			lastAble = v.Now
		}
		r := &pb.VerifyResponse{Node: n.Self}
		switch over := v.Scrubs.Finished >= number; {
		case found.Scope != damage.None && (over || unable != "" || found != began.Postgres.Data.Damage):
			r.Result, r.Reason = pb.VerifyDamaged, found.What
		case v.Postgres.DamageFound > began.Postgres.DamageFound: // and it is repaired already
			r.Result, r.Reason = pb.VerifyDamaged, v.Postgres.Data.Repair.What
		case over && v.Scrubs.Failure != "":
			r.Result, r.Reason = pb.VerifyUnknown, v.Scrubs.Failure
		case over:
			r.Result = pb.VerifyIntact
		case v.Now.Sub(lastAble) > scrubStartTimeout:
			r.Result, r.Reason = pb.VerifyUnknown, unable
		}
		if r.Result != "" {
			r.Integrity = report.NodeState(n, v).Integrity
			return send(r)
		}
		if r.Progress = report.Progress(v.Scrubs.Progress); r.Progress != nil {
			if err := send(r); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// verifyOther relays the other node's responses, and supplies the result if that node doesn't.
func verifyOther(
	ctx context.Context, n *datanode.Node, q *pb.VerifyRequest, send func(*pb.VerifyResponse) error,
) error {
	stream, err := n.Peer.Verify(ctx, q)
	for err == nil {
		var r *pb.VerifyResponse
		if r, err = stream.Recv(); err != nil {
			break
		}
		if err := send(r); err != nil || r.Result != "" {
			return err
		}
	}
	why := "it can't be reached: " + status.Convert(err).Message()
	if status.Code(err) == codes.Unimplemented || errors.Is(err, io.EOF) {
		why = "its version can't verify data: upgrade it"
	}
	return send(&pb.VerifyResponse{Node: n.Other, Result: pb.VerifyUnknown, Reason: why})
}
