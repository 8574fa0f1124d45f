package control

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"kineshim/failover/datanode"
	"kineshim/failover/report"
	"kineshim/failover/state"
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

// verifyOwn waits for a recheck and a scrub that start after the call, and sends their progress and
// the result.
func verifyOwn(ctx context.Context, n *datanode.Node, q *pb.VerifyRequest, send func(*pb.VerifyResponse) error) error {
	n.Log.Info("verifying the data at an operator's request", "operator", q.Operator)
	n.Update(func(s *state.State, _ time.Time) { s.RetryRepairs() })
	request := verification{began: n.View(), scrub: n.RequestScrub(), lastAble: n.Now()}
	for timers.Sleep(ctx, verifyPoll) {
		v := n.View()
		r := &pb.VerifyResponse{Node: n.Self}
		r.Result, r.Reason = request.result(v)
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

// verification is one request to verify this node's copy.
type verification struct {
	began *datanode.View
	// scrub is the number of the first scrub that answers it.
	scrub uint64
	// lastAble is when the node was last able to work on it.
	lastAble time.Time
}

// result returns "" while there is none yet.
func (q *verification) result(v *datanode.View) (result, reason string) {
	data, before := &v.Postgres.Data, &q.began.Postgres.Data
	unable, rechecks := v.CannotScrub(), v.Repairs.RecheckPending()
	if unable == "" || rechecks && v.CanRecheck() {
		q.lastAble = v.Now
	}
	timedOut := v.Now.Sub(q.lastAble) > scrubStartTimeout
	over := v.Scrubs.Finished >= q.scrub && !rechecks
	foundMore := len(data.Damage.Without(before.Damage...)) > 0
	switch {
	case len(data.Damage) > 0 && (over || foundMore || timedOut || unable != "" && !rechecks):
		return pb.VerifyDamaged, data.Damage.Worst().What
	case data.Repair.At.After(before.Repair.At):
		return pb.VerifyDamaged, data.Repair.What
	case over && v.Scrubs.Failure != "":
		return pb.VerifyUnknown, v.Scrubs.Failure
	case over:
		return pb.VerifyIntact, ""
	case timedOut:
		return pb.VerifyUnknown, unable
	}
	return "", ""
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
	return send(&pb.VerifyResponse{Node: n.Other, Result: pb.VerifyUnknown, Reason: why})
}
