package decide

import (
	"slices"

	"kineshim/internal/record"
)

// MayHoldLostWrites reports whether the data here must be checked for acknowledged writes that the
// primary lacks. Each attempt to rewind or clone asks again. If PostgreSQL doesn't start, the check
// keeps the whole data directory.
//
// The answer must not depend on WAL positions. This node's may be old, and the record lacks the
// forks of timelines that a solo primary began without a majority. The check asks both PostgreSQL
// servers instead.
func (in *Input) MayHoldLostWrites() bool {
	local, rec := &in.Local, in.Record
	hasData := local.Role == Standby || local.Role == Stopped
	// While observations fail, PostgreSQL may have followed the other node to a later timeline.
	wroteItsTimeline := local.MarkerTimeline == local.Timeline && local.UnresponsiveFor == 0

	switch {
	case hasData && in.HasAbandonedDatabase():
		return true
	case !hasData, local.SystemID != rec.SystemID:
		return false
	case in.followedPrimary():
		// A replaced server may have followed a copy of the primary. If its PostgreSQL doesn't start, it
		// probably has a new clone, and keeping each of those would fill the disk.
		return in.Reenrolled && !local.StartFailed
	case rec.EpochState().MustCheckLostWrites, in.MayHaveOwnTimelines(), in.mayBeOverruled():
		return true
	case wroteItsTimeline: // its successor was verified, so its extra WAL was never acknowledged
		return false
	case local.Role == Stopped: // it can't be asked, and keeping its data raises an alarm
		return in.primaryRestartedSincePairing()
	}

	// Any extra WAL of a former standby was on the primary's disk once.
	return local.Timeline < rec.Timeline
}

// followedPrimary reports whether this node is on the primary's timeline, by its number, and didn't
// begin it.
func (in *Input) followedPrimary() bool {
	return in.Local.Timeline == in.Record.Timeline && !in.foreignTimeline()
}

// MayHaveOwnTimelines reports whether this node may have served on timelines that the primary never
// saw, as one side of a split. It may have been replaced before the two sides met.
func (in *Input) MayHaveOwnTimelines() bool {
	return (in.Raft.WasSplit || in.Reenrolled) && !in.followedPrimary()
}

// mayBeOverruled reports whether an operator may have given up writes that this node has, by a forced
// promotion or serve --alone.
func (in *Input) mayBeOverruled() bool {
	epoch := in.Record.EpochState()

	// The cluster may have paired with a substitute, before this machine was enrolled again.
	missedLossyEpoch := in.foreignTimeline() && in.Record.LastLossyEpoch() >= in.Local.MarkerEpoch
	pairedSince := epoch.LossyEpoch == 0

	return epoch.ForcedByOperator || (missedLossyEpoch && pairedSince)
}

// HasAbandonedDatabase reports whether this node was promoted with the new database of an upgrade, and
// an operator has since made the cluster return to the former one. Their WAL can't be compared.
func (in *Input) HasAbandonedDatabase() bool {
	local, rec := &in.Local, in.Record
	unknownToRecord := local.SystemID != rec.SystemID && local.SystemID != rec.FormerSystemID

	return unknownToRecord && slices.ContainsFunc(rec.History, func(e record.Event) bool {
		return e.Kind == record.Migrate && e.Node == in.Self && e.Epoch <= local.MarkerEpoch
	})
}

// IsOverruledPrimary reports whether this node may have served on timelines that its successor never
// saw, because an operator has promoted that one.
func (in *Input) IsOverruledPrimary() bool { return in.mayBeOverruled() && in.foreignTimeline() }

// SuccessorsFork returns where the other node began its first timeline after it overruled this one; 0
// if the record doesn't say. The history files may agree beyond that: each node may have begun a
// timeline with the same number at the same position.
func (in *Input) SuccessorsFork() record.LSN {
	lossyEpoch, forks := in.Record.LastLossyEpoch(), in.Record.Forks
	first := slices.IndexFunc(forks, func(f record.Fork) bool { return f.Epoch >= lossyEpoch })
	if lossyEpoch == 0 || first < 0 || forks[first].Primary != in.Other {
		return 0
	}
	return forks[first].SwitchLSN
}

// WasPrimaryOfItsTimeline reports whether this node wrote the end of its WAL itself. An interrupted
// promotion erases the marker's timeline, and the record lacks those begun without a majority.
func (in *Input) WasPrimaryOfItsTimeline() bool {
	recorded := slices.ContainsFunc(in.Record.Forks, func(f record.Fork) bool {
		return f.Timeline == in.Local.Timeline && f.Primary == in.Self
	})
	return recorded || in.Local.MarkerTimeline == in.Local.Timeline
}

// HoldsCommitsInFlight reports whether any commits that only this node has were still waiting for the
// standby, provided that the standby's disk has lost nothing. Only an operator can replace a solo
// primary, whose commits don't wait. A replaced server may have been one.
func (in *Input) HoldsCommitsInFlight() bool {
	return in.WasPrimaryOfItsTimeline() && !in.mayBeOverruled() && !in.Reenrolled
}

// MustStartToListWrites reports whether a rebuild waits for an attempt to start PostgreSQL, without
// which lost writes can't be listed.
func (in *Input) MustStartToListWrites() bool {
	return in.Local.Role == Stopped && !in.Local.StartFailed && in.MayHoldLostWrites() && !in.HasAbandonedDatabase()
}

// primaryRestartedSincePairing reports whether the other node has begun two timelines in a row, the
// second one after both nodes were last in sync. It may have lost WAL in between.
//
// A timeline that the record lacks counts as the first one. Otherwise: node2 takes over, and serves
// before it can record its timeline. node1 follows it. node2 restarts with less WAL, and node1 is
// cloned unchecked.
func (in *Input) primaryRestartedSincePairing() bool {
	if _, recorded := in.Record.ForkOf(in.Local.Timeline); !recorded {
		return true
	}

	forks := in.Record.Forks
	if len(forks) < 2 || forks[len(forks)-2].Primary != in.Other {
		return false
	}

	return !in.Record.EpochState().PairedOnLastTimeline
}
