package state

import (
	"slices"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/dialfailure"
	"kineshim/internal/record"
)

// RaftStatus is what the agent needs from Raft; see raftwitness.Status.
type RaftStatus struct {
	Leader, Barrier, Forfeited bool
	LeaderName                 string
	Term, CommitIndex          uint64
	LeaseLeft                  time.Duration
	// Heard is, on a leader, the time since each other voter last answered in this term, by name.
	Heard map[string]time.Duration
	// Followed is the time since each voter last confirmed this leader's log, which a heartbeat
	// alone doesn't.
	Followed map[string]time.Duration
	// Void is why this voter has been excluded permanently; "" if it hasn't. Apart has, by name, why
	// this voter exchanges no messages with another.
	Void  string
	Apart map[string]string
	// Exclusions classifies the reasons in Apart.
	Exclusions map[string]healthcode.Exclusion
	// SplitFrom and WasSplit are as in raftwitness.Status.
	SplitFrom []string
	WasSplit  bool
	// Programs is the software that each voter runs, by name, as far as known.
	Programs map[string]record.Program
	// Probes has, by name, this voter's latest test of each voter; see raftwitness.Probe.
	Probes map[string]Probe
	// DialFailures has, by name, how the last connection to a voter has failed, if it has.
	DialFailures map[string]dialfailure.Failure
	// Uptime includes the time for which the machine was suspended.
	Uptime time.Duration
}

// Probe is the result of testing whether a voter could vote.
type Probe struct {
	Reachable bool
	// Problem is why its vote can't be counted on. Warning is a fault that doesn't prevent it yet.
	Problem, Warning string
	// Unwritable: it is known to be unable to store anything.
	Unwritable bool
	// Hears has the data nodes from which a witness has recently heard.
	Hears []string
	// LastSucceeded is true if the latest probe succeeded. Unlike Reachable, it has no grace period.
	LastSucceeded bool
}

// VoterReachable is how long ago a voter may have answered to count as reachable.
const VoterReachable = 3 * time.Second

const (
	// electionsTake is how long, in heartbeat timeouts, it takes at most to replace a lost leader.
	electionsTake = 4
	// regainGrace is how long a connection to the other node may take once the network is back: the
	// attempt in progress has to fail, and the next to succeed.
	regainGrace = 1500 * time.Millisecond
)

// Leadership is what the node remembers about Raft's leaders.
type Leadership struct {
	// Since is when this node became the leader of term; zero: it isn't the leader.
	Since time.Time
	term  uint64
	// LeaderSeenAt is when there was last a known leader; at first, when this process started.
	LeaderSeenAt time.Time
	// regainedAt is when a leader was known again after a gap longer than an election.
	regainedAt time.Time
}

func (l *Leadership) note(s *RaftStatus, heartbeatTimeout time.Duration, now time.Time) (elected bool) {
	if s.Leader || s.LeaderName != "" {
		if now.Sub(l.LeaderSeenAt) > electionsTake*heartbeatTimeout {
			l.regainedAt = now
		}
		l.LeaderSeenAt = now
	}

	switch {
	case !s.Leader:
		l.Since = time.Time{}
	case l.Since.IsZero() || l.term != s.Term:
		l.Since, l.term = now, s.Term
		return true
	}
	return false
}

func (l *Leadership) input(s *RaftStatus, setup *Setup, now time.Time) decide.Raft {
	r := decide.Raft{
		Leader: s.Leader, Barrier: s.Barrier, Forfeited: s.Forfeited, LeaseLeft: s.LeaseLeft, Void: s.Void,
		WitnessHeard: decide.Never, OtherHeard: decide.Never, WitnessFollowed: decide.Never, OtherFollowed: decide.Never,
		SplitFromOther: slices.Contains(s.SplitFrom, setup.Other), WasSplit: s.WasSplit,
	}

	r.CommonLevel = min(s.Programs[setup.Self].Level, s.Programs[setup.Other].Level, s.Programs[setup.Witness].Level)
	if witness := s.Probes[setup.Witness]; witness.Reachable {
		r.WitnessProblem, r.WitnessUnwritable = witness.Problem, witness.Unwritable
		r.WitnessHearsOther = slices.Contains(witness.Hears, setup.Other)
	}
	if !s.Leader {
		return r
	}

	r.LeadsFor, r.Regained = now.Sub(l.Since), now.Sub(l.regainedAt) < regainGrace
	r.WitnessSilent, r.OtherSilent = r.LeadsFor, r.LeadsFor
	if age, ok := s.Heard[setup.Witness]; ok {
		r.WitnessHeard, r.WitnessSilent = age, age
	}
	if age, ok := s.Heard[setup.Other]; ok {
		r.OtherHeard, r.OtherSilent = age, age
	}
	if age, ok := s.Followed[setup.Witness]; ok {
		r.WitnessFollowed = age
	}
	if age, ok := s.Followed[setup.Other]; ok {
		r.OtherFollowed = age
	}
	return r
}
