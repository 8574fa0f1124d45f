package explore

import (
	"time"

	"kineshim/failover/state"
	"kineshim/internal/record"
)

// raft is an atomic log. A leader has every committed entry and a lease, and loses both at the
// moment at which it loses its majority. A witness that wins an election only passes the leadership
// on, so it never leads here.
type raft struct {
	committed *version
	leader    int
	term      uint64
	// heardWitnessAt and heardOtherAt are when those voters last answered the leader; zero if they
	// haven't.
	heardWitnessAt, heardOtherAt time.Time
	// inDoubt is the record after an entry that may or may not be committed, or nil. Until that is
	// decided, nothing else is proposed, and no leader is elected.
	inDoubt *version
}

// version is a state of the cluster record.
type version struct {
	record.Record
	epochState record.EpochState
}

// apply returns nil if the record refuses the command.
func (v *version) apply(c record.Command) *version {
	c.Why = c.Notes().Encode() // the rules search each reason for notes, which is faster without the rest
	next, err := v.Apply(c)
	if err != nil {
		return nil
	}
	return &version{next, next.EpochState()}
}

func (w *world) leads(n *node) bool { return w.raft.leader == n.id }

func (w *world) hasMajority(n *node) bool { return n.running && (!w.witnessDown || w.connected()) }

func (w *world) mayBeElected(n *node) bool {
	return w.raft.leader == nobody && w.raft.inDoubt == nil && w.hasMajority(n)
}

func (w *world) elect(n *node) {
	w.raft = raft{committed: w.raft.committed, leader: n.id, term: w.raft.term + 1}
}

func (w *world) commit(next *version) {
	w.noteCommit(w.raft.committed, next)
	w.raft.committed, w.raft.inDoubt = next, nil
}

// settleRaft deposes a leader without a majority, or replicates its log.
func (w *world) settleRaft() {
	r := &w.raft
	if r.leader == nobody {
		return
	}

	leader := &w.nodes[r.leader]
	if !w.hasMajority(leader) {
		r.leader = nobody
		return
	}

	leader.learn(r.committed)
	if w.connected() {
		w.other(leader).learn(r.committed)
		r.heardOtherAt = w.now
	}
	if !w.witnessDown {
		r.heardWitnessAt = w.now
	}
}

// learn applies a committed record. As in raftwitness.Node.beforeApply, only the node's own going solo
// is stored at once.
func (n *node) learn(next *version) {
	old := n.process.record
	n.process.record = next

	keepsEpoch := next.Primary == n.name() && next.Epoch == old.Epoch
	if keepsEpoch && old.Paired() && next.Solo() {
		n.storeRecord()
	}
}

// storeRecord also runs in a promotion, in a clean exit, and when a second has passed.
func (n *node) storeRecord() { n.storedRecord = n.process.record }

// keepLeaderKnown stands in for the decisions that a pause skips. Without them, an agent would take
// the pause for a time without a leader.
func (w *world) keepLeaderKnown() {
	for _, n := range w.both() {
		if w.knowsLeader(n) {
			n.process.state.Leadership.LeaderSeenAt = w.now
		}
	}
}

func (w *world) knowsLeader(n *node) bool {
	return w.leads(n) || (w.leads(w.other(n)) && w.connected())
}

// These maps are shared, because allocating them would take much of the search's time.
var (
	heardJustNow     = map[string]time.Duration{witnessName: 0, names[0]: 0, names[1]: 0}
	witnessHearsBoth = map[string]state.Probe{witnessName: {Reachable: true, Hears: names[:]}}
)

func (w *world) raftStatus(n *node) state.RaftStatus {
	status := state.RaftStatus{Term: w.raft.term, Uptime: w.now.Sub(bootedAt)}
	if !w.witnessDown && w.other(n).running {
		status.Probes = witnessHearsBoth
	}
	if w.knowsLeader(n) {
		status.LeaderName = names[w.raft.leader]
	}

	if w.leads(n) {
		status.Leader, status.Barrier, status.LeaseLeft = true, true, timing.Silence
		status.Heard = w.heardBy(n)
		status.Followed = status.Heard
	}
	return status
}

func (w *world) heardBy(leader *node) map[string]time.Duration {
	if w.connected() && !w.witnessDown {
		return heardJustNow
	}

	heard := map[string]time.Duration{}
	if at := w.raft.heardWitnessAt; !at.IsZero() {
		heard[witnessName] = w.now.Sub(at)
	}
	if at := w.raft.heardOtherAt; !at.IsZero() {
		heard[w.other(leader).name()] = w.now.Sub(at)
	}
	return heard
}
