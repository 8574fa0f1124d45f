package control

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	pb "kineshim/proto"
)

// acceptTimeout allows for rewriting a large table on a slow disk.
const acceptTimeout = 20 * time.Minute

// AcceptLoss handles shimctl serve --accept-loss. The request lifts decide's keysWrong, and the action
// that starts the engine then salvages the table. If the keys are intact, it only lets a scrub replace
// the findings that no check can repeat.
func (s Server) AcceptLoss(ctx context.Context, q *pb.AcceptLossRequest) (*pb.AcceptLossResponse, error) {
	n := s.Node
	v := n.View()
	r := &pb.AcceptLossResponse{Damage: v.Postgres.Data.Damage.Worst().What, Reason: cannotAcceptLoss(v)}
	r.Done = r.Reason == ""
	r.KeysIntact = v.In.Local.Disk.Damage != damage.Keys
	if !r.Done || q.Check {
		return r, nil
	}
	if r.KeysIntact {
		n.Log.Warn("an operator has accepted damage that can't be checked again", "operator", q.Operator, "found", r.Damage)
		n.Remedied(isFinal)
		return r, nil
	}
	n.Log.Warn("an operator has accepted the loss of the damaged keys", "operator", q.Operator, "found", r.Damage)
	n.Update(func(s *state.State, _ time.Time) { s.Requests.AcceptLoss = true })
	defer n.Update(func(s *state.State, _ time.Time) { s.Requests.AcceptLoss = false })
	n.Decide.Send()

	ctx, cancel := context.WithTimeout(ctx, acceptTimeout)
	defer cancel()
	datanode.Await(ctx, func() bool {
		v = n.View()
		return v.Admits || v.Record.Primary != n.Self || v.Primary.Setup.Last != nil
	})
	switch {
	case v.Admits:
	case v.Record.Primary != n.Self:
		r.Done, r.Reason = false, v.Record.Primary+" has taken over meanwhile: see shimctl status"
	case v.Primary.Setup.Last != nil:
		r.Done, r.Reason = false, fmt.Sprintf("this copy can't be salvaged: %v. Use the other server, or recover "+
			"from the backup with kineshim init --from", v.Primary.Setup.Last)
	default:
		return nil, datanode.InDoubt("%s is still not serving: see shimctl status and its log", n.Self)
	}
	return r, nil
}

func isFinal(f damage.Finding) bool { return !f.Check.Repeatable() && f.Check != damage.Remedied }

// cannotAcceptLoss returns why the request is refused; "" if it isn't.
func cannotAcceptLoss(v *datanode.View) string {
	in := &v.In
	keysDamaged := in.Local.Disk.Damage == damage.Keys
	switch {
	case v.Record.Primary != v.Self:
		return v.Self + " is not the primary. Its damaged data is replaced automatically once the primary's is intact"
	case !keysDamaged && !slices.ContainsFunc(v.Postgres.Data.Damage, isFinal):
		return "the keys on " + v.Self + " are not known to be damaged, so there is no loss to accept"
	case keysDamaged && in.Local.Engine:
		return v.Self + " is still serving the right keys from memory: restore a backup " +
			"(stop k3s on both servers, and run shimctl backup restore)"
	case in.StandbyPromotable() && in.Peer.Disk.Damage < in.Local.Disk.Damage:
		return v.Other + " has an intact copy with every write, and takes over unless failover is paused: shimctl resume"
	case !in.Raft.Leads():
		return v.Self + " has no majority. Bring another member back, and try again"
	}
	return ""
}
