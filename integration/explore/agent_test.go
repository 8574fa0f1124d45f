package explore

import (
	"strconv"
	"time"

	"kineshim/failover/decide"
	"kineshim/failover/state"
	pb "kineshim/proto"
)

// env stands in for the environment that package datanode reads.
func (w *world) env(n *node) *state.Env {
	return &state.Env{
		Now: w.now, Raft: w.raftStatus(n), Record: &n.process.record.Record,
		Confirmed: n.confirmed, Pairing: n.pairing,
		Solo: n.db.acknowledgesAlone, SessionAlive: n.process.state.Primary.Session.Open,
	}
}

// decide stands in for one step of the agent.
func (w *world) decide(n *node) {
	s, in := &n.process.state, &n.process.in
	n.confirmed = n.confirmed || w.leads(n)

	env := w.env(n)
	s.Note(env)
	*in = s.Input(env)
	s.Decide(in, w.now)

	if s.Plan.Closed == "" {
		s.Tenure.ServedEpoch, in.Local.Served = in.Record.Epoch, true
	}
}

var lanes = [...]int{state.PostgresLane, state.SyncLane, state.RaftLane}

// step returns what the last decision wants of a lane.
func (n *node) step(lane int) decide.Step {
	switch {
	case !n.running:
		return decide.Step{}
	case lane == state.SyncLane:
		return n.plan().Sync
	case lane == state.RaftLane:
		return n.plan().Raft
	}
	return n.plan().Postgres
}

// exchange lets each agent ask for the other one's state. It stands in for package peer.
func (w *world) exchange() {
	if !w.connected() {
		for _, n := range w.both() {
			n.process.state.Peer.Refused = w.other(n).refusing && !w.linkCut
		}
		return
	}

	for _, n := range w.both() {
		n.process.state.PeerReported(w.report(w.other(n)), w.now, w.now)
		w.noteHeard(n)
	}
}

// report has the fields of report.NodeState that the modeled rules read.
func (w *world) report(n *node) *pb.NodeState {
	s := &n.process.state
	local := s.Input(w.env(n)).Local

	m := &pb.NodeState{
		Instance: strconv.Itoa(n.process.instance), Leaving: s.Requests.Leaving,
		Epoch: n.process.record.Epoch, RecordConfirmed: n.confirmed,
		Role: string(local.Role), SystemId: local.SystemID, Timeline: local.Timeline,
		FlushLsn: uint64(local.LSN), ReplayLsn: uint64(s.Run.Obs.ReplayLSN), FlushLsnAgeMs: -1,
		Streaming: local.Streaming, StartFailed: local.StartFailed,
		DataComplete: n.db.complete, Rebuilt: s.Rebuild.Nonce,
		GateOpen: w.serves(n), WantsRelief: s.Plan.Relief != "", ReliefReason: s.Plan.Relief,
	}
	if age, known := s.PositionAge(w.now); known {
		m.FlushLsnAgeMs = (age + time.Millisecond).Milliseconds()
	}
	return m
}
