package state

import (
	"slices"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

// ExchangeEvery is the longest time between two exchanges of the data nodes' states.
const ExchangeEvery = 100 * time.Millisecond

// Peer is what the other data node has reported about itself.
type Peer struct {
	Last *pb.NodeState // nil: nothing yet
	// VIPConnections are the client connections to its virtual addresses.
	VIPConnections []*pb.VipConnection
	// At is when its last message arrived, AskedAt when the last request was sent that it answered,
	// and PushedAt when it last pushed its state.
	At, AskedAt, PushedAt time.Time
	// Refused: its port refuses connections. Silent: it was silent at the last decision.
	Refused, Silent bool
	// Foreign is true while it has another history. What it reports is then ignored: its epochs and WAL
	// positions mean nothing here, and clients must not see its revisions.
	Foreign bool
	// RefusedAt is when it last refused a connection.
	RefusedAt time.Time
	// CaughtUpAt is when this standby last had all the WAL that the primary reported.
	CaughtUpAt time.Time

	// heardFrom is when its first message arrived after the last silence.
	heardFrom time.Time
	// lsnAt is a time at which its WAL is known to have ended at or before the position in Last; zero:
	// there is none.
	lsnAt time.Time
	// notReadySince is when it first reported that its PostgreSQL is down; zero: it is up.
	notReadySince time.Time
	// lag is how far this standby is behind the primary.
	lag  lagMark
	vips VIPHealth
	// damage is the last that this node has reacted to.
	damage peerDamage
}

// PeerReported takes a state that the other node has sent. asked is when it was requested; zero if
// the other node pushed it. The results report whether a decision is due, and whether the other
// node has a new reason to be relieved.
func (s *State) PeerReported(m *pb.NodeState, asked, now time.Time) (changed, newRelief bool) {
	p := &s.Peer
	old := p.Last
	if p.Foreign || p.overtaken(m, asked) {
		return false, false
	}

	p.VIPConnections, m.VipConnections = m.VipConnections, nil // not part of the status
	if old == nil || now.Sub(p.At) > s.Timing.Silence {
		p.heardFrom = now
	}

	p.dateLSN(m, asked)
	p.Last, p.At, p.Refused = m, now, false
	if asked.IsZero() {
		p.PushedAt = now
	} else {
		p.AskedAt = asked
	}

	restarted := old != nil && old.Instance != m.Instance
	switch {
	case decide.Role(m.Role).Runs() || m.Role == "promoting":
		p.notReadySince = time.Time{}
	case p.notReadySince.IsZero() || restarted:
		p.notReadySince = now
	}

	there, here := record.LSN(m.FlushLsn), s.Run.Received()
	if there != 0 && there <= here {
		p.CaughtUpAt = now
	}

	p.lag.note(there, here, now)
	if s.Tenure.Granted() && s.Tenure.grant.over(m, asked) {
		s.Tenure.grant = grant{}
	}

	electedAt := s.Leadership.Since
	answersNewLeader := !electedAt.IsZero() && asked.After(electedAt) && asked.Sub(electedAt) < ExchangeEvery
	sameRelief := old.GetWantsRelief() && old.ReliefReason == m.ReliefReason
	return needsDecision(old, m) || answersNewLeader, m.WantsRelief && !sameRelief
}

// noteSplit forgets what the other node has reported, if that was from another history.
func (s *State) noteSplit(raft *RaftStatus) {
	if s.Peer.Foreign = slices.Contains(raft.SplitFrom, s.Other); s.Peer.Foreign {
		s.Peer = Peer{Foreign: true, Silent: s.Peer.Silent}
	}
}

// needsDecision reports whether the other node's state has changed in a way that clients may be
// waiting for.
func needsDecision(old, m *pb.NodeState) bool {
	if old == nil || old.Instance != m.Instance {
		return true
	}

	roleChanged := old.Role != m.Role || old.Epoch != m.Epoch || old.GateOpen != m.GateOpen
	intentChanged := old.WantsRelief != m.WantsRelief || old.Leaving != m.Leaving
	extentChanged := old.GetIntegrity().GetTablePending() != m.GetIntegrity().GetTablePending()
	return roleChanged || intentChanged || extentChanged || old.Streaming != m.Streaming
}

// overtaken reports whether a message is from an earlier epoch than one that came before it. After
// a freeze, the queued messages are handled in any order. Accepting an overtaken one would close
// the route to the new primary, and leave the writes on that route in doubt. The response to a
// request that was sent after the last message is never overtaken.
func (p *Peer) overtaken(m *pb.NodeState, asked time.Time) bool {
	return m.Instance == p.Last.GetInstance() && m.Epoch < p.Last.GetEpoch() && asked.Before(p.At)
}

// Reachable reports whether the other node has answered within the timeout.
func (p *Peer) Reachable(timeout time.Duration, now time.Time) bool {
	return p.Last != nil && !p.Refused && now.Sub(p.At) <= timeout
}

// maxInTransit is how long a message that came unasked may have been on its way.
const maxInTransit = 2 * time.Second

// heardSince reports whether the last message was sent after t. A response proves that at once. If
// a firewall blocks this node's requests, the other node's own messages must do.
func (p *Peer) heardSince(t time.Time) bool {
	return !t.IsZero() && (p.AskedAt.After(t) || p.PushedAt.Sub(t) > maxInTransit)
}

// lsn returns the end of the WAL in the last message. On a standby it may be in the middle of a
// record.
func (p *Peer) lsn() record.LSN { return record.LSN(p.Last.GetFlushLsn()) }

// dateLSN updates lsnAt for a message that is about to replace Last. Only a response proves a time,
// since a pushed message may have been delayed. What it proves also holds for a greater position.
func (p *Peer) dateLSN(m *pb.NodeState, asked time.Time) {
	old := p.Last
	sameHistory := m.Instance == old.GetInstance() && m.Timeline == old.GetTimeline()

	switch {
	case m.FlushLsnAgeMs >= 0 && !asked.IsZero():
		p.lsnAt = asked.Add(-longestOnLocalClock(time.Duration(m.FlushLsnAgeMs) * time.Millisecond))
	case !sameHistory || m.FlushLsn < old.GetFlushLsn():
		p.lsnAt = time.Time{}
	}
}

// longestOnLocalClock converts a duration that the other node has measured. Its clock may be slower.
// Without a margin, a position that is never read again would seem ever more recent. This one covers
// clocks that are each 20% off.
func longestOnLocalClock(d time.Duration) time.Duration { return d + d/2 }

func (p *Peer) input(now, started, leaderSince time.Time) decide.Peer {
	m := p.Last
	if m == nil {
		return decide.Peer{Age: decide.Never, Silent: now.Sub(started), Refused: p.Refused}
	}

	in := decide.Peer{
		Age: now.Sub(p.At), Silent: now.Sub(p.At), HeardFor: p.At.Sub(p.heardFrom), Refused: p.Refused,
		SinceLeader: p.heardSince(leaderSince), NotReadyFor: Since(now, p.notReadySince),
		Role: decide.Role(m.Role), Epoch: m.Epoch, Timeline: m.Timeline, SystemID: m.SystemId,
		Replay: m.ReplayTrouble, Confirmed: m.RecordConfirmed,
		DataComplete: m.DataComplete, Streaming: m.Streaming, CannotStart: m.StartFailed || m.Void != "",
		GateOpen: m.GateOpen, Relief: m.WantsRelief, Leaving: m.Leaving, Switchover: m.ReliefReason == decide.WhySwitchover,
		Unready: Reasons(m.TakeoverProblems), VIPsDown: p.vips.down,
		TablePending: m.GetIntegrity().GetTablePending(), DelaysRepair: m.GetIntegrity().GetRepairObstacle() != "",
		Disk: decide.Disk{
			Low: m.DiskLow, Roomy: m.DiskRoomy, Full: m.DiskFull, Failing: m.DiskFailing, Damage: DamageOf(m),
		},
	}

	switch m.Role {
	case "promoting":
		in.Role = decide.Standby
	case "starting", "stopping":
		in.Role = decide.Stopped
	case "cloning", "rewinding":
		in.Role = decide.Broken
	}
	return in
}

// Reasons returns the problems as text for operators.
func Reasons(problems []*pb.TakeoverProblem) []string {
	var why []string
	for _, p := range problems {
		why = append(why, p.Why)
	}
	return why
}
