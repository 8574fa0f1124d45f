package state

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

// Tenure is what this process has done and promised as the primary. A restart of PostgreSQL undoes
// none of it.
type Tenure struct {
	// ServedEpoch is the last epoch in which the gate was open.
	ServedEpoch uint64
	// tookOverEpoch is the last epoch in which this process has proposed to take over, with WAL up to
	// tookOverAt.
	tookOverEpoch uint64
	tookOverAt    record.LSN
	// steppedDownAt is where the WAL ended when this node had answered its last client for a
	// switchover in steppedDownEpoch. The next session clears it.
	steppedDownEpoch uint64
	steppedDownAt    record.LSN
	// disownedEpoch is an epoch in which this process has decided never to serve.
	disownedEpoch uint64
	// supersededEpoch is an epoch of its own that this process has proposed to follow with another
	// one.
	supersededEpoch uint64
	// LostWAL is true if the standby was ahead, and that has yet to be recorded as damage.
	LostWAL bool
	// failedPromotions counts the promotions in a row that failed, or whose PostgreSQL did soon after.
	failedPromotions int

	grant grant
}

// notePlan is part of the decision, so that the gate can't open between the decision and its
// actions.
func (t *Tenure) notePlan(plan *decide.Plan, in *decide.Input) {
	if plan.Postgres.Rule == decide.RuleBehindStandby {
		t.LostWAL = true
	}

	proposesPromotion := plan.Raft.Action == decide.Propose && plan.Raft.Command.Kind == record.Promote
	switch {
	case plan.Raft.Rule == decide.RuleDisown:
		t.disownedEpoch = in.Record.Epoch
	// An earlier proposal may still be committed. Otherwise: node2's takeover times out, and it
	// restarts with less WAL. It proposes again, and the first entry makes that WAL seem verified.
	case proposesPromotion && t.tookOverEpoch == in.Record.Epoch+1:
		t.tookOverAt = max(t.tookOverAt, in.Local.LSN)
	case proposesPromotion && in.Record.Primary != in.Self:
		t.tookOverEpoch, t.tookOverAt = in.Record.Epoch+1, in.Local.LSN
	case proposesPromotion:
		t.supersededEpoch = in.Record.Epoch
	}
}

// SteppedDown takes a position that includes every write that this primary has acknowledged.
func (s *State) SteppedDown(at record.LSN) {
	s.Tenure.steppedDownEpoch, s.Tenure.steppedDownAt = s.Primary.Epoch, at
}

// grant is the standby's permission to destroy its data.
type grant struct {
	instance, nonce string
	at              time.Time
}

// over reports whether the standby has finished the attempt for which it got the permission. Its
// state names only the last attempt. If the state with this one was lost, the proof is a later
// state in which the node is a standby that isn't being rebuilt.
func (g grant) over(s *pb.NodeState, asked time.Time) bool {
	restarted := s.Instance != g.instance
	standbyAgain := asked.After(g.at) && decide.Role(s.Role) == decide.Standby
	return restarted || s.Rebuilt == g.nonce || standbyAgain
}

// Granted reports whether the standby may be destroying its data.
func (t *Tenure) Granted() bool { return t.grant != grant{} }

// GrantRebuild permits the standby to destroy its data, or returns why not.
func (s *State) GrantRebuild(q *pb.BeginRebuildRequest, env *Env) (refusal string) {
	rec := env.Record
	switch {
	case q.Node != s.Other:
		return "not a node of this cluster"
	case rec.Primary != s.Self || rec.Epoch != q.Epoch:
		return "this node is not the primary of that epoch"
	// This node's record may be older than a forced promotion of the very node that asks.
	case env.Raft.LeaseLeft <= 0:
		return "this node has no contact with a majority: another may have been promoted"
	case rec.Promotable(q.Node) || env.Pairing || s.Requests.Migrating:
		return "the record relies on that node's data, or may soon"
	case s.Role() != decide.Primary || s.Primary.Epoch != rec.Epoch:
		return "PostgreSQL is not serving here"
	case q.Timeline != 0 && q.Timeline != s.Primary.Timeline:
		return "PostgreSQL has restarted here since the check for lost writes"
	case s.Tenure.ServedEpoch != rec.Epoch:
		return "this node has not served in its epoch, so its data may be unusable"
	}
	if why := s.unfitAsSource(q, env.Now); why != "" {
		return why
	}

	s.Tenure.grant, s.Primary.Session.Proven = grant{q.Instance, q.Nonce, env.Now}, false
	return ""
}
