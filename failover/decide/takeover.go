package decide

import "kineshim/internal/record"

// The reasons for a takeover, and for a request for relief. They are also identifiers: state.CauseOf
// compares them, the record stores them, and members of different versions exchange them. Never reword them.
const (
	WhyProcess    = "the primary's process is dead"
	WhySilent     = "the primary is silent"
	WhyLockedOut  = "the primary's Raft port is unreachable"
	WhyRelief     = record.WhyRelieved
	WhySwitchover = "switchover"
	WhyMayLack    = "it may lack acknowledged writes"

	WhyNotRunning   = "the primary's PostgreSQL is not running"
	WhyDied         = "its PostgreSQL has died"
	WhyNoStart      = "its PostgreSQL does not start"
	WhyNotWritable  = "its PostgreSQL is not writable"
	WhyUnresponsive = "its PostgreSQL does not answer queries"

	WhyKeysWrong     = "its database is damaged"
	WhyNoLoad        = "its database is failing to load"
	WhyOtherCluster  = "its database is not the cluster's"
	WhyOtherTimeline = "its database is on another timeline"
	WhyBehindHistory = "its database is older than the cluster's history"
	WhyBehindStandby = "its database is older than the standby's"
)

// takeOverBecause returns why this node, the Raft leader and standby, must take over as the
// primary; "" if it must not. The rule "freeze" in postgres_rules.go acts on it first, and then
// "take-over" in raft_rules.go. actions/takeover.go describes the whole sequence.
func (in *Input) takeOverBecause() string {
	leadsAsStandby := in.otherIsPrimary() && in.Raft.Leads() && !in.Request.Stopping
	fit := in.notPromotableBecause() == "" && in.Local.Disk.unfitToServe() == ""
	if !leadsAsStandby || !fit {
		return ""
	}

	waits := in.awaitsOtherWAL() && !in.primaryLockedOut()
	heldBack := (in.Record.Paused || in.walCheckIsLate()) && !in.Peer.Relief
	if waits || heldBack {
		return ""
	}

	return in.primaryGoneBecause()
}

// primaryGoneBecause returns why the other node, the primary, can't serve anymore; "" if it can, or
// if that isn't certain yet.
func (in *Input) primaryGoneBecause() string {
	peer := &in.Peer
	switch {
	case peer.Refused:
		return WhyProcess
	case peer.Age > in.Timing.Silence && in.Raft.Regained:
		return ""
	case peer.Age > in.Timing.Silence:
		return WhySilent
	case in.primaryLockedOut():
		return WhyLockedOut
	case !peer.SinceLeader:
		return ""
	case peer.Relief:
		return WhyRelief
	case !peer.Role.Runs() && peer.NotReadyFor > notReadyGrace:
		return WhyNotRunning
	}
	return ""
}

// primaryLockedOut reports whether this leader gives up on a primary whose messages arrive while
// its voter doesn't answer, as when a firewall blocks its incoming connections. That primary may
// never get the leadership back.
//
// A node must not do so while it sees WAL there that it may have lost. Otherwise: a power cut
// shortens node2's WAL, node1 returns behind a firewall, and node2 serves without writes that node1
// still has.
func (in *Input) primaryLockedOut() bool {
	if in.Raft.OtherSilent <= voterLate || in.mayLackOthersWrites() {
		return false
	}
	if !in.mayHaveLostWAL() {
		return in.Peer.HeardFor > voterLate
	}

	// The witness may still reach the primary, and pass the leadership on.
	patience := max(2*voterLate, in.Timing.RestartWait)
	return min(in.Peer.HeardFor, in.Local.UpFor) > patience
}

// notPromotableBecause returns why this node must not be promoted; "" if it may.
func (in *Input) notPromotableBecause() string {
	local, rec := &in.Local, in.Record
	behindTimeline := local.Timeline < rec.Timeline || local.LSN < rec.SwitchLSN
	behindTakeover := !rec.InSyncHas(in.Self) && local.LSN < rec.EpochState().Fallback.LSN

	switch {
	case !rec.Promotable(in.Self) || rec.FallbackTooLate():
		return WhyMayLack
	case local.Role != Standby:
		return "its PostgreSQL is " + string(local.Role)
	case in.keysWrong():
		return WhyKeysWrong
	case local.SystemID != rec.SystemID:
		return WhyOtherCluster
	case rec.Primary != in.Self && !in.onRecordedTimeline(local.Timeline):
		return WhyOtherTimeline
	case behindTimeline || behindTakeover:
		return WhyBehindHistory
	case in.standbyIsAhead():
		return WhyBehindStandby
	}
	return ""
}

// standbyIsAhead reports whether this node is the primary, and a standby that can take over has
// more WAL. A standby never gets WAL that isn't on its primary's disk, so this node has lost some.
func (in *Input) standbyIsAhead() bool {
	// After a takeover, the other node may have WAL that it wrote itself, and that was never
	// acknowledged.
	mayBeAcknowledged := in.Record.Timeline != 0 || in.mayHaveLostWAL()
	return in.isPrimary() && in.WAL == LacksWAL && mayBeAcknowledged && in.StandbyPromotable()
}

// mayNotTakeOver reports whether this standby would not take over even if the primary were gone.
func (in *Input) mayNotTakeOver() bool {
	unfit := in.notPromotableBecause() != "" || in.Local.Disk.unfitToServe() != ""
	return in.Record.Paused || in.walCheckIsLate() || unfit
}

// canReplayAll reports whether this standby has stopped receiving WAL, and a promotion would keep all
// that it has acknowledged.
func (in *Input) canReplayAll() bool { return in.Local.Frozen && in.Local.WALUncheckedFor == 0 }

func (in *Input) walCheckIsLate() bool { return in.Local.WALUncheckedFor > WALCheckPatience }
