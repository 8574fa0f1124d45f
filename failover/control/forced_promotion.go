package control

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

// This is shimctl promote --force, for when the standby may lack acknowledged writes and the
// primary is lost:
//
//  1. PreviewForce shows the operator the possible loss, with a token that confirms exactly that.
//  2. forcePromotion checks the token and sets Requests.ForceUntil.
//  3. In package decide, the rule "freeze" stops replication and the rule "force" proposes the new
//     epoch. A new doubt about the unreplayed WAL ends the request, because the loss may have grown.
//  4. From there on it is a takeover like any other; see actions/takeover.go.

// forceTimeout limits a forced promotion.
const forceTimeout = 30 * time.Second

const runOnNode = "a forced promotion runs on the server itself: run this on "

// witnessHears is the refusal for decide.HeardByWitness.
const witnessHears = "the witness hears %s, which may be serving: repair the network between the servers. " +
	"To discard its writes instead, stop kineshim there first"

// PreviewForce returns what a forced promotion of this node would lose.
func (s Server) PreviewForce(_ context.Context, in *pb.PreviewForceRequest) (*pb.PreviewForceResponse, error) {
	if in.Node != s.Node.Self {
		return &pb.PreviewForceResponse{Reason: runOnNode + in.Node}, nil
	}
	return previewForcedPromotion(s.Node), nil
}

func previewForcedPromotion(n *datanode.Node) *pb.PreviewForceResponse {
	v := n.View()
	in := &v.In
	no := func(format string, args ...any) *pb.PreviewForceResponse {
		return &pb.PreviewForceResponse{Reason: fmt.Sprintf(format, args...)}
	}
	p := v.Peer.Last
	switch {
	case refusesOther(v):
		return no("%s", v.Raft.Apart[v.Other])
	case !in.Record.Initialized():
		return no("the cluster is not initialized yet")
	case in.Record.Primary == n.Self:
		return no("%s is already the primary", n.Self)
	case in.OtherMayServe() == decide.ReportsServing:
		return no("the primary %s is alive and serving: use shimctl promote %s without --force", n.Other, n.Self)
	case in.Local.Role != decide.Standby && !in.Local.SnapshotPending:
		return no("PostgreSQL on %s is %s: there is nothing to promote", n.Self, in.Local.Role)
	case in.Local.SystemID != in.Record.SystemID && !in.HasFormer():
		return no("the database on %s is not the cluster's", n.Self)
	case v.Raft.LeaderName == n.Other && in.Peer.Age <= in.Timing.Silence && !in.Peer.Refused:
		return no("%s is the leader, although it isn't serving: "+
			"stop kineshim there (systemctl stop kineshim), then try again", n.Other)
	case in.OtherMayServe() == decide.HeardByWitness:
		return no(witnessHears, "the primary "+n.Other)
	case !in.Raft.Leads():
		return no("%s has no majority: %s and %s are both unreachable, or an election is in progress. "+
			"Bring back either of them; shimctl status on %[1]s shows the next step", n.Self, n.Other, in.TheWitness())
	}
	r := &pb.PreviewForceResponse{Possible: true, PrimarySilentMs: -1}
	r.NewestUnixMilli = pb.UnixMilli(v.Run.Obs.NewestCommit)
	if p != nil {
		r.PrimarySilentMs = v.Now.Sub(v.Peer.At).Milliseconds()
		// Positions in two different databases can't be compared, and a stopped PostgreSQL reports none.
		if p.Epoch == in.Record.Epoch && toldPosition(p) && !in.HasFormer() && !in.Local.SnapshotPending {
			r.LossKnown = true
			if lsn := record.LSN(p.FlushLsn); lsn > in.Local.LSN {
				r.LossBytes = uint64(lsn - in.Local.LSN)
			}
			if !v.Peer.CaughtUpAt.IsZero() && r.LossBytes > 0 {
				r.LossMs = v.Peer.At.Sub(v.Peer.CaughtUpAt).Milliseconds()
			}
		}
	}
	if found := corruptWAL(v); found.IsCorruptWAL() {
		r.LossBytes, r.LossMs = lossWithCorruptWAL(v, found, r.LossKnown), 0
		r.LossKnown, r.Reason = true, explainCorruptWAL(n.Self, found)
	} else if obstacle := v.WALCheckObstacle(v.Now); obstacle != "" {
		r.LossKnown, r.LossBytes, r.LossMs = false, 0, 0
		r.Reason = fmt.Sprintf("on %s, %s. The commits in it may be lost.", n.Self, obstacle)
	}
	r.Confirm = confirmToken(in.Record, n.Instance, r)
	return r
}

// refusesOther reports whether the other server is running, and only needs an upgrade to take part.
func refusesOther(v *datanode.View) bool {
	return v.Raft.Exclusions[v.Other] == healthcode.TooOld && !v.In.Peer.Refused
}

// corruptWAL returns the finding about a corrupt record; zero if there is none.
func corruptWAL(v *datanode.View) damage.Finding {
	return v.Postgres.Data.Damage.Where(damage.Finding.IsCorruptWAL).Worst()
}

func explainCorruptWAL(node string, found damage.Finding) string {
	return fmt.Sprintf("on %s, %s. The commits in it are lost.", node, found.What)
}

// lossWithCorruptWAL returns how much WAL is known to follow this node's corrupt record: here, or on
// the primary if its position counts.
func lossWithCorruptWAL(v *datanode.View, found damage.Finding, knowsPrimary bool) (bytes uint64) {
	at, end := found.Unreplayable()
	if knowsPrimary {
		end = max(end, record.LSN(v.Peer.Last.GetFlushLsn()))
	}
	return uint64(end - at)
}

// toldPosition reports whether the state has the position that a primary had reached. It doesn't
// before the primary's first observation of its PostgreSQL, though clients may be served by then.
func toldPosition(s *pb.NodeState) bool {
	return decide.Role(s.Role) == decide.Primary && s.FlushLsn != 0
}

// confirmToken ties a confirmation to the loss that the operator was shown, which doesn't change
// while the primary is silent.
func confirmToken(r *record.Record, instance string, shown *pb.PreviewForceResponse) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %d %s %t %d %t", r.ClusterID, r.Primary, r.Epoch, instance,
		shown.LossKnown, shown.LossBytes, showsWALLoss(shown)))
	return hex.EncodeToString(sum[:6])
}

// showsWALLoss reports whether a preview that allows the promotion warns of corrupt or unchecked WAL.
func showsWALLoss(shown *pb.PreviewForceResponse) bool { return shown.Reason != "" }

func forcePromotion(ctx context.Context, n *datanode.Node, in *pb.PromoteRequest) (*pb.PromoteResponse, error) {
	began := n.Now()
	if in.Node != n.Self {
		return &pb.PromoteResponse{Reason: runOnNode + in.Node}, nil
	}
	preview := previewForcedPromotion(n)
	if !preview.Possible {
		return &pb.PromoteResponse{Reason: preview.Reason}, nil
	}
	if in.Confirm != preview.Confirm {
		return &pb.PromoteResponse{Reason: "the cluster has changed since the loss was shown: run the command again"}, nil
	}

	n.Update(func(s *state.State, _ time.Time) {
		s.Requests.ForceUntil, s.Requests.ForceAcceptsWALLoss = began.Add(forceTimeout), showsWALLoss(preview)
	})
	n.Log.Warn("forced promotion by an operator", "operator", in.Operator,
		"lossKnown", preview.LossKnown, "lossBytes", preview.LossBytes)
	n.Decide.Send()
	wait, cancel := context.WithTimeout(ctx, forceTimeout)
	defer cancel()
	var rec *record.Record
	over := datanode.Await(wait, func() bool {
		s := n.State()
		rec, _ = n.Store.Record() // after the state, since a committed promotion ends the request too
		if rec.Primary == n.Self {
			return n.Gate.IsOpen()
		}
		return s.Requests.ForceUntil.IsZero()
	})
	switch {
	case over && rec.Primary != n.Self:
		return &pb.PromoteResponse{Reason: "the WAL on " + n.Self + " is corrupt or couldn't be checked, " +
			"so more may be lost than was shown: run the command again"}, nil
	case over:
		return &pb.PromoteResponse{Done: true, Epoch: rec.Epoch, TookMs: n.Now().Sub(began).Milliseconds()}, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return nil, datanode.InDoubt("%s is still not serving after %v: see shimctl status and its log", in.Node, forceTimeout)
}
