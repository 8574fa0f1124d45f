package decide

import "kineshim/internal/record"

// Reasons that state.CauseOf distinguishes. Those about PostgreSQL contain its name. They are
// stored in the record and exchanged between versions: never reword them.
const (
	WhyProcess    = "the primary's process is dead"
	WhySilent     = "the primary is silent"
	WhyLockedOut  = "the primary's Raft port is unreachable"
	WhyRelief     = record.WhyRelieved
	WhySwitchover = "switchover"
	WhyMayLack    = "it may lack acknowledged writes"
	// WhyDatabase begins the reasons about a copy of the data.
	WhyDatabase = "its database is "
)

// takeOverBecause returns why this node, the Raft leader and standby, must take over as the
// primary; "" if it must not. The rule "freeze" in postgres_rules.go acts on it first, and then
// "take-over" in raft_rules.go. actions/takeover.go describes the whole sequence.
func (in *Input) takeOverBecause() string {
	if !in.otherIsPrimary() || !in.Raft.Leads() || in.Request.Stopping || in.notPromotableBecause() != "" ||
		in.Local.Disk.unfitToServe() != "" {
		return ""
	}
	if in.awaitsOtherWAL() && !in.primaryLockedOut() {
		return ""
	}
	gone := in.primaryGoneBecause()
	if in.Record.Paused && !in.Peer.Relief {
		return ""
	}
	return gone
}

// primaryGoneBecause returns why the other node, the primary, can't serve anymore; "" if it can, or
// if that isn't certain yet.
func (in *Input) primaryGoneBecause() string {
	p := &in.Peer
	switch {
	case p.Refused:
		return WhyProcess
	case p.Age > in.Timing.Silence && in.Raft.Regained:
		return ""
	case p.Age > in.Timing.Silence:
		return WhySilent
	case in.primaryLockedOut():
		return WhyLockedOut
	case !p.SinceLeader:
		return ""
	case p.Relief:
		return WhyRelief
	case p.Role != Standby && p.Role != Primary && p.NotReadyFor > notReadyGrace:
		return "the primary's PostgreSQL is not running"
	}
	return ""
}

// primaryLockedOut reports whether the primary's messages arrive while its voter doesn't answer this
// leader, as when a firewall blocks its incoming connections. It may never get the leadership back. A
// node that may have less WAL first gives the witness time to pass the leadership on.
func (in *Input) primaryLockedOut() bool {
	patience := voterLate
	if in.Local.Unverified {
		patience = max(2*voterLate, in.Timing.RestartWait)
	}
	return in.Raft.OtherSilent > voterLate && in.Peer.HeardFor > patience
}

// notPromotableBecause returns why this node must not be promoted; "" if it may.
func (in *Input) notPromotableBecause() string {
	l, r := &in.Local, in.Record
	switch {
	case !r.Promotable(in.Self) || r.FallbackTooLate():
		return WhyMayLack
	case l.Role != Standby:
		return "its PostgreSQL is " + string(l.Role)
	case in.keysWrong():
		return whyKeysWrong
	case l.SystemID != r.SystemID:
		return WhyDatabase + "not the cluster's"
	case r.Primary != in.Self && !in.onRecordedTimeline(l.Timeline):
		return WhyDatabase + "on another timeline"
	case l.Timeline < r.Timeline || l.LSN < r.SwitchLSN || !r.InSyncHas(in.Self) && l.LSN < r.FallbackNeeds():
		return WhyDatabase + "older than the cluster's history"
	case in.standbyIsAhead():
		return WhyDatabase + "older than the standby's"
	}
	return ""
}

// standbyIsAhead reports whether this node is the primary and its standby, in sync and reachable,
// has more WAL of the same timeline. A standby never gets WAL that isn't on its primary's disk, so
// WAL has been lost here, or else the standby has the first part of a record that a crash
// truncated. Yielding is harmless then too. But while failover is paused it means an outage, so
// only complete records count.
func (in *Input) standbyIsAhead() bool {
	ahead := in.Peer.LSN > in.Local.LSN
	if in.Record.Paused {
		ahead = in.Peer.ReplayLSN > in.Local.LSN
	}
	return ahead && in.isPrimary() && in.StandbyPromotable() && in.Local.Timeline == in.Record.Timeline
}

// mayNotTakeOver reports whether this standby would not take over even if the primary were gone.
func (in *Input) mayNotTakeOver() bool {
	return in.Record.Paused || in.notPromotableBecause() != "" || in.Local.Disk.unfitToServe() != ""
}
