package decide

import (
	"kineshim/internal/damage/scope"
	"kineshim/internal/record"
)

// Package observe finds damage, and these rules keep it from clients and from the other copy:
//
//   - No PostgreSQL is promoted before its table is checked (mayPromoteData).
//   - The better copy serves (switchover.go), and replaces the other one (rejoin.go).
//   - A node that has taken over, and then can't serve, lets the other one take over again (mustDisown).
//   - Keys that are known to be wrong are served only if an operator accepts the loss (keysWrong).

// RuleDisown names the rule that gives up an epoch. Once it has fired, the node must not serve in that
// epoch, whatever becomes of the proposal.
const RuleDisown = "disown"

// RuleBehindStandby names the rule that stops a primary which has lost WAL. It may have written other
// WAL in its place since, so its data is damaged.
const RuleBehindStandby = "stop-behind-standby"

// keysWrong reports whether no engine may start on this node's data.
func (in *Input) keysWrong() bool {
	return in.Local.Disk.Damage == scope.Keys && !in.Request.AcceptLoss
}

// repairCanStart reports whether the primary's copy is the better one, and both nodes are ready for
// the clone.
func (in *Input) repairCanStart(primary, standby Disk) bool {
	return standby.Damage > primary.Damage && !in.Local.DelaysRepair && !in.Peer.DelaysRepair
}

// checked reports whether a promotion need not wait for the table's check any longer. If that keeps
// failing without a verdict, the engine's own load decides.
func (in *Input) checked() bool {
	return in.Local.Checked || in.Local.CheckFailingFor > writesFailingAfter || in.Local.Disk.Damage == scope.Keys
}

// mayPromoteData reports whether the data here may become read-write. From then on even a read can
// write a wrong page into the WAL.
func (in *Input) mayPromoteData() bool { return in.checked() && !in.keysWrong() }

// awaitsOther reports whether this leader delays its promotion to compare its data with the other
// node's. A table that has lost its last page matches its own digests, so a restarted primary also
// waits to learn where the other one ends.
func (in *Input) awaitsOther() bool {
	restartedPrimary := in.isPrimary() && in.Raft.Leader && in.Local.Role == Standby
	extentIsComing := in.SharesTimeline() && in.Peer.TablePending
	awaitsExtent := restartedPrimary && extentIsComing && in.waited() < in.Timing.RestartWait
	return in.awaitsOtherWAL() || awaitsExtent
}

// mustDisown reports whether this node has taken over from a paired primary, has never served since,
// and isn't about to.
func (in *Input) mustDisown() bool {
	local, rec := &in.Local, in.Record
	if local.TookOverAt == 0 || local.Served || !in.isPrimary() {
		return false
	}

	setupFails := in.keysWrong() || local.SetupFailingFor > writesFailingAfter || !local.Role.Runs()
	givesUp := !local.Engine && setupFails && in.beganFewTimelines()
	return (local.Disowned || givesUp) && rec.EpochState().MayDisown
}

// beganFewTimelines reports whether the fallback would skip all timelines of this epoch. Two more than
// are known may exist: from a promotion that was interrupted, and from one in progress.
func (in *Input) beganFewTimelines() bool {
	var before uint32
	for _, f := range in.Record.Forks {
		if f.Epoch < in.Record.Epoch {
			before = f.Timeline
		}
	}
	return max(in.Local.Timeline, in.Local.MarkerTimeline)+2 <= before+record.DisownedTimelines
}
