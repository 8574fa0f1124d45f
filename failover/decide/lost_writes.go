package decide

import (
	"slices"

	"kineshim/internal/record"
)

// MayHoldLostWrites reports whether the data here must be checked for acknowledged writes that the
// primary lacks. Each attempt to rewind or clone asks again, with a WAL position that it has just read.
// If PostgreSQL doesn't start, the check keeps the whole data directory.
func (in *Input) MayHoldLostWrites() bool {
	local, rec := &in.Local, in.Record
	hasData := local.Role == Standby || local.Role == Stopped
	wroteItsTimeline := local.MarkerTimeline == local.Timeline

	switch {
	case !hasData, local.SystemID != rec.SystemID, in.OnPrimarysTimeline():
		return false
	case rec.UnverifiedSincePairing():
		return true
	case wroteItsTimeline: // its successor was verified, so its extra WAL was never acknowledged
		return false
	case local.Role == Stopped: // the end of its WAL is unknown
		return in.primaryRestartedSincePairing()
	}

	// A former standby's extra WAL was on the primary's disk once.
	return in.diverged()
}

// OnPrimarysTimeline reports whether this node has followed the primary to its current timeline. All WAL
// here is then part of the primary's history, wherever it ends.
func (in *Input) OnPrimarysTimeline() bool {
	return in.Local.Timeline == in.Record.Timeline && !in.foreignTimeline()
}

// MustStartToListWrites reports whether a rebuild waits for an attempt to start PostgreSQL, without
// which lost writes can't be listed.
func (in *Input) MustStartToListWrites() bool {
	return in.Local.Role == Stopped && !in.Local.StartFailed && in.MayHoldLostWrites()
}

// primaryRestartedSincePairing reports whether the other node has begun two timelines in a row, the
// second one after both nodes were last in sync. It may have lost WAL in between.
func (in *Input) primaryRestartedSincePairing() bool {
	forks := in.Record.Forks
	if len(forks) < 2 || forks[len(forks)-2].Primary != in.Other {
		return false
	}

	for _, e := range slices.Backward(in.Record.History) {
		if e.Kind == record.Pair || e.Kind == record.Timeline {
			return e.Kind == record.Timeline
		}
	}
	return true // the history no longer shows it
}
