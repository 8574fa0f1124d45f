package decide

import (
	"fmt"

	"kineshim/internal/damage/scope"
)

// mayRebuild reports whether this node's data may be destroyed and rebuilt: the record excludes the
// node, and the primary's keys are no worse. That one serves clients, and has no known damage in our
// own databases, unless there is nothing usable here. The agent asks that primary once more before it
// destroys anything.
func (in *Input) mayRebuild() bool {
	excluded := in.otherIsPrimary() && !in.Record.InSyncHas(in.Self)
	primaryServes := in.PeerServes() && in.Peer.GateOpen

	empty := in.Local.Role == Absent || in.Local.Role == Broken
	sourceIsFit := empty || in.Peer.Disk.Damage <= scope.Applications

	waits := in.MustStartToListWrites() || in.Local.AccessDenied || in.Request.Stopping

	return excluded && primaryServes && sourceIsFit && !waits
}

// cloneNeeded returns why none of the local data are usable; "" if some are, or might be.
func (in *Input) cloneNeeded() string {
	local, rec := &in.Local, in.Record
	failsToStart := local.Role == Stopped && local.StartFailures > 0
	cannotRejoin := in.diverged() || in.cannotFollow() || failsToStart

	switch {
	case local.Role == Absent:
		return "there is no data directory"
	case local.Role == Broken && local.Unread:
		return ""
	case local.Role == Broken:
		return "a clone or a rewind was interrupted"
	case local.SystemID != rec.SystemID:
		return "the database here is not the cluster's"
	case local.KeepData:
		return "the database here has writes that the primary lacks, so it is set aside"
	case local.WALRemoved && local.Role == Standby && !local.Streaming:
		return "the primary has removed WAL that this node still needs"
	case in.repairCanStart(in.Peer.Disk, local.Disk):
		return "the data here is damaged"
	case local.Unstartable() != "":
		return local.Unstartable()
	case local.Timeline > rec.Timeline:
		return "the database here is on a timeline that is unknown to the cluster"
	case local.FinishedRecovery:
		return "this node has finished its recovery as the primary, and may have other WAL than its successor"
	case in.foreignTimeline():
		return "the database here has a timeline ID that another node has used too"
	case local.Timeline < rec.Timeline && !in.knowsFork():
		return "the database here is older than the cluster's history"
	case local.RewoundEpoch == rec.Epoch && cannotRejoin:
		return "a rewind is impossible, or did not help"
	case local.SnapshotPending && (local.FollowFailed || local.LostWAL):
		return "PostgreSQL needs WAL from the primary to start, and can't follow it"
	case local.MayOutdoPeer && in.rewindNeeded() != "":
		return "a rewind could overwrite the only good copy of an application's data, so the data here is set aside"
	}
	return ""
}

// rewindNeeded returns why the local data can't just follow the primary.
func (in *Input) rewindNeeded() string {
	switch {
	case in.Local.Disk.Damage > scope.Applications: // it waits for its clone, which keeps the old data
		return ""
	case in.diverged():
		return fmt.Sprintf("this node has WAL up to %s, but the primary left that timeline earlier", in.Local.LSN)
	case in.cannotFollow():
		return "PostgreSQL has not been able to follow the primary"
	}
	return ""
}

// cannotFollow reports whether nothing streams although the standby runs and the primary serves.
func (in *Input) cannotFollow() bool {
	return in.Local.Role == Standby && !in.Local.Frozen && !in.Local.Streaming && in.Local.NotStreaming > followTimeout
}

// mayHaveOtherWAL reports whether this node may have other records than the primary at the same
// positions of a timeline. PostgreSQL doesn't check for that before it follows or is rewound.
func (in *Input) mayHaveOtherWAL() bool {
	return in.foreignTimeline() || in.Local.LostWAL || in.Local.FinishedRecovery
}

// foreignTimeline reports whether this node began its timeline in an epoch in which, by the record,
// another node began it, or it was never recorded. PostgreSQL can't tell two timelines with one
// number apart.
func (in *Input) foreignTimeline() bool {
	local := &in.Local
	if local.MarkerEpoch == 0 {
		return false
	}
	if local.MarkerTimeline == 0 { // interrupted: the next timeline may or may not have begun
		return true
	}
	if local.MarkerTimeline != local.Timeline { // it has followed other nodes since
		return false
	}

	f, ok := in.Record.ForkOf(local.MarkerTimeline)
	return !ok || f.Epoch != local.MarkerEpoch || f.Primary != in.Self
}

// knowsFork reports whether the record still says where the primary's history left this node's
// timeline.
func (in *Input) knowsFork() bool {
	if len(in.Record.Forks) == 0 {
		return false
	}
	_, ok := in.Record.ForkOf(in.Local.Timeline)
	return ok || in.Record.Forks[0].Timeline == in.Local.Timeline+1
}

// diverged reports whether this node holds WAL that is not part of the primary's history.
func (in *Input) diverged() bool {
	local := &in.Local
	if local.Role != Standby || local.Timeline == in.Record.Timeline {
		return false
	}
	f, ok := in.Record.FirstForkAfter(local.Timeline)
	return ok && local.LSN > f.SwitchLSN
}

// HasFormer reports whether this node has only the database from before the cluster moved to a new
// one, and not the new one beside it. An operator may have the cluster return to it.
func (in *Input) HasFormer() bool {
	rec, local := in.Record, &in.Local
	return rec.FormerSystemID != 0 && local.SystemID == rec.FormerSystemID && local.Successor != rec.SystemID
}

// Unstartable returns why the data here keeps PostgreSQL from starting; "" if it isn't known to.
func (local *Local) Unstartable() string {
	switch {
	case local.WALMissing && local.Role == Stopped:
		return "WAL that recovery needs is missing"
	case local.StartFailures >= startAttempts:
		return "PostgreSQL does not start"
	}
	return ""
}
