package raftwitness

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
)

// Status is a voter's view of Raft.
type Status struct {
	Leader bool
	// Barrier: this leader has applied everything that was committed before its term.
	Barrier bool
	// LeaderName is the name of the leader, as far as this voter knows; "" if it knows none.
	LeaderName string
	Term       uint64
	// LeaseLeft is how long this leader may keep serving clients if no other voter answers it; 0
	// without a lease.
	LeaseLeft time.Duration
	// Forfeited: this leader has offered its leadership to another voter, and never has a lease in
	// this term again.
	Forfeited   bool
	CommitIndex uint64
	// Heard has, on a leader, the time since each other voter last answered in this term. Voters
	// that never did are missing.
	Heard map[string]time.Duration
	// Followed has the time since each of them last confirmed the leader's log up to its end. A
	// voter that answers heartbeats but doesn't follow is of no use when this one is lost.
	Followed map[string]time.Duration
	// Void is why this voter is void; "" if it isn't. A void voter leads nothing.
	Void string
	// Apart maps the name of each voter that this one currently can't communicate with to the reason.
	// Exclusions classifies those reasons.
	Apart      map[string]string
	Exclusions map[string]healthcode.Exclusion
	// SplitFrom has the names of the voters whose committed histories contradict this one's. WasSplit
	// stays true after one side has been replaced, until the servers are paired again.
	SplitFrom []string
	WasSplit  bool
	// Programs maps voter names to the versions that they are known to run.
	Programs map[string]record.Program
	// LeaderHeard is, on a follower, the time since the leader was last heard, or centuries if none
	// was; 0 on a leader.
	LeaderHeard time.Duration
	// Probes has, by name, the latest result of testing each voter, including this one. A voter that
	// has not been tested yet is missing. Data nodes don't test each other; see probe.go.
	Probes map[string]Probe
	// Uptime is the time on the lease's clock, which keeps running while the machine is suspended.
	Uptime time.Duration
}

// Status returns this voter's current view.
func (n *Node) Status() Status {
	term := n.raft.CurrentTerm()
	s := Status{
		Term: term, CommitIndex: n.raft.CommitIndex(), Heard: map[string]time.Duration{},
		Followed: map[string]time.Duration{}, Uptime: n.cfg.Clock(),
	}
	if v := n.registry.Void(); v != nil {
		s.Void = v.Why
	}
	// In this order, as in leadingTerm.
	s.Leader = n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term && s.Void == ""
	s.Apart, s.Exclusions = n.apart()
	s.WasSplit = n.histories.splits.Any()
	for _, m := range n.histories.splitFrom() {
		s.SplitFrom = append(s.SplitFrom, m.Name)
		s.Apart[m.Name], s.Exclusions[m.Name] = n.histories.explainSplit(m), healthcode.Refused
	}
	_, id := n.raft.LeaderWithID()
	if s.Void != "" {
		id = "" // it has no leader, although Raft still elects it if it is the only voter in its generation
	}
	peers := n.peers()
	s.Programs, s.Probes = n.programsOf(peers), n.prober.probesOf(peers, s.Apart)
	n.witnessRuns.addDifference(s.Probes)
	for _, p := range peers {
		if p.ServerID == string(id) {
			s.LeaderName = p.Name
		}
		if age, ok := n.lease.Age(p.ServerID, term); ok && s.Leader {
			s.Heard[p.Name] = age
		}
		if age, ok := n.lease.Behind(p.ServerID, term); ok && s.Leader {
			s.Followed[p.Name] = age
		}
	}
	if s.Leader {
		s.Barrier = n.barrierTerm.Load() == term
		s.LeaseLeft = n.LeaseLeft()
		s.Forfeited = n.lease.IsForfeited(term)
	} else {
		s.LeaderHeard = time.Since(n.raft.LastContact())
	}
	return s
}

func (n *Node) programsOf(peers []member.Peer) map[string]record.Program {
	out := map[string]record.Program{}
	n.mu.Lock()
	for _, p := range peers {
		if program, ok := n.programs[p.ServerID]; ok {
			out[p.Name] = program
		}
	}
	n.mu.Unlock()
	out[n.cfg.Identity.Name] = n.program()
	return out
}

// refused is a voter with which this one exchanges no messages.
type refused struct {
	why string
	at  time.Time
	// kind is health.Refused if it is empty.
	kind healthcode.Exclusion
}

// refusedFor is how long a voter counts as refused after its last attempt. A leader calls every
// voter several times a second.
const refusedFor = 10 * time.Second

// apart returns Status.Apart and Status.Exclusions.
func (n *Node) apart() (reasons map[string]string, kinds map[string]healthcode.Exclusion) {
	reasons, kinds = n.renewer.certificateProblems(), map[string]healthcode.Exclusion{}
	for name := range reasons {
		kinds[name] = healthcode.Refused
	}
	if f := n.raft.GetConfiguration(); f.Error() == nil {
		for _, m := range n.notJoined(f.Configuration()) {
			reasons[m.Name] = fmt.Sprintf("re-enrolled as %s, it has not joined yet. If certificates were renewed since, %s",
				m.ServerID, incarnation.Wiped.Remedy(m))
			kinds[m.Name] = healthcode.NotJoined
		}
	}
	r, _ := n.Record()
	for _, m := range r.Members {
		if m.Lost {
			reasons[m.Name] = "abandoned when this cluster continued without it; " + incarnation.Wiped.Remedy(m)
			kinds[m.Name] = healthcode.Refused
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for server, r := range n.refusals {
		if time.Since(r.at) > refusedFor {
			delete(n.refusals, server)
			continue
		}

		// A member that hasn't joined may have an outdated CA, which says nothing about this node.
		p, isVoter := n.voterOf(server)
		isExplained := r.kind == healthcode.Disowned && kinds[p.Name] == healthcode.NotJoined
		if isVoter && !isExplained {
			reasons[p.Name], kinds[p.Name] = r.why, cmp.Or(r.kind, healthcode.Refused)
		}
	}
	return reasons, kinds
}

// LeaseLeft is how long this node may answer clients as the leader; 0 if it may not. A new leader
// has no lease before it has committed and applied an entry of its own term. The call takes less
// than a microsecond.
func (n *Node) LeaseLeft() time.Duration {
	term := n.leadingTerm()
	if term == 0 {
		return 0
	}
	return n.lease.Left(term)
}

// leadingTerm is the term in which this node leads and has applied all earlier entries; 0 if it doesn't.
func (n *Node) leadingTerm() uint64 {
	// In this order: terms only increase, so the state that is read between the two is that of a
	// server in this term.
	term := n.barrierTerm.Load()
	if term == 0 || n.raft.State() != raft.Leader || n.raft.CurrentTerm() != term || n.voided.Load() {
		return 0
	}
	return term
}

// Term is Raft's current term.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// Identity is this voter's identity.
func (n *Node) Identity() member.Identity { return n.cfg.Identity }
