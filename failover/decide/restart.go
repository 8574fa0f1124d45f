package decide

import (
	"fmt"

	"kineshim/internal/record"
)

// A power cut can shorten a node's WAL: the disk drops its cache, or one bad byte stops the replay.
// The node can't detect that by itself. So before a restarted node is promoted:
//
//  1. It waits a limited time for the other node's WAL position (awaitsOtherWAL).
//  2. A primary yields to a standby that has more (standbyIsAhead in takeover.go).
//  3. If it can't show that it has as much, the promotion is noted as unverified. Revisions then
//     jump ahead, and the other node checks for lost writes before it is rebuilt (rejoin.go).
//  4. Its epoch is provisional, so the other node can still take over until this one serves. See
//     provisional.go in package record.

// startingWaits is how many times Timing.RestartWait a node waits for the other one while that is
// reachable and its PostgreSQL doesn't answer yet, since crash recovery on a slow disk takes a while.
const startingWaits = 3

// Watermark is the WAL position that a node must reach to be sure that a restart has cost it no
// WAL. The zero value, for a process that has just started, knows no such position.
type Watermark struct {
	known bool
	lsn   record.LSN
}

// Reached reports whether WAL that ends at lsn is known to be complete.
func (w Watermark) Reached(lsn record.LSN) bool { return w.known && lsn >= w.lsn }

// Note updates the watermark from an input.
func (w *Watermark) Note(in *Input) {
	switch l := &in.Local; {
	case l.Role == Primary && l.LSN != 0, l.Role == Standby && (w.Reached(l.LSN) || in.hasAllOfOther()):
		*w = Watermark{true, l.LSN}
	// The primary's position may be lower after a rewind, or with a new database.
	case l.Role == Standby && l.Streaming && in.knowsPrimaryLSN() && !w.Reached(in.Peer.LSN):
		*w = Watermark{true, in.Peer.LSN}
	}
}

// knowsPrimaryLSN reports whether the primary's position includes all that this node had before its
// PostgreSQL started.
func (in *Input) knowsPrimaryLSN() bool {
	return in.PeerServes() && in.Peer.LSN != 0 && !in.Peer.LSNOutdated
}

// walComparable reports whether both nodes' PostgreSQL are in recovery on the same timeline, so
// that neither position grows and the greater one includes the other.
func (in *Input) walComparable() bool {
	l, p := &in.Local, &in.Peer
	return in.peerFresh() && p.Role == Standby && p.SystemID == l.SystemID && p.Timeline == l.Timeline
}

// hasAllOfOther reports whether the other node is in sync and is seen to have no more WAL.
func (in *Input) hasAllOfOther() bool {
	return in.Record.Promotable(in.Other) && in.walComparable() && !in.Peer.LSNOutdated && in.Peer.LSN <= in.Local.LSN
}

// awaitsOtherWAL reports whether this leader delays its promotion until it learns the other node's
// WAL position. It doesn't wait for an unreachable node that the record no longer relies on.
func (in *Input) awaitsOtherWAL() bool {
	if !in.Local.Unverified || in.Local.Role != Standby || !in.Raft.Leader {
		return false
	}
	waited := min(in.Local.UpFor, in.Raft.LeadsFor)
	reliedOn := in.Record.Promotable(in.Other)
	starting := in.peerFresh() && in.Peer.Role == Stopped && !in.Peer.CannotStart
	hangs := in.peerFresh() && in.Peer.Role == Standby && in.Peer.LSNOutdated
	if reliedOn && (starting || hangs) {
		return waited < startingWaits*in.Timing.RestartWait
	}
	return (starting || reliedOn && !in.peerFresh()) && waited < in.Timing.RestartWait
}

// AwaitsOther returns what delays this node's promotion after a restart; "" if nothing does.
func AwaitsOther(in *Input) string {
	if !in.Record.Promotable(in.Self) || in.Record.Timeline == 0 && in.isPrimary() || !in.awaitsOther() {
		return ""
	}
	return fmt.Sprintf("%s has restarted and is waiting for %s, which may have more data (timing.restart_wait)",
		in.Self, in.Other)
}

// walUnverified reports whether promoting this node may lose writes that the other node has.
func (in *Input) walUnverified() bool {
	l, p, r := &in.Local, &in.Peer, in.Record
	switch {
	case !r.Promotable(in.Other):
		// A watermark is a moment old, so it doesn't show the loss of the very last commits.
		return in.walComparable() && p.ReplayLSN > l.LSN
	case !r.InSyncHas(in.Self) && r.FallbackNeeds() != 0:
		return l.LSN < r.FallbackNeeds()
	}
	return l.Unverified && !in.hasAllOfOther()
}

// promotion returns the proposal that makes this node the primary of a new epoch.
func promotion(in *Input) Step {
	c := record.Command{Kind: record.Promote, Node: in.Self, Timeline: in.Record.Timeline}
	notes := record.Notes{Unverified: in.walUnverified()}
	switch {
	case !in.Record.InSyncHas(in.Self):
		c.Kind, notes.Fallback = record.Force, true
	// A verified standby may be taking over because the primary has less, so it has no fallback.
	case in.Record.Promotable(in.Other) && (in.isPrimary() || notes.Unverified):
		notes.Provisional = true
	}
	c.Why = notes.Encode()
	return Step{Action: Propose, Command: c}
}

// provisionalEpochFailed reports whether this node has used up the one promotion that a provisional
// epoch allows, and PostgreSQL is no longer the primary.
func (in *Input) provisionalEpochFailed() bool {
	return in.Record.Provisional() && in.Local.MarkerEpoch == in.Record.Epoch && in.Local.Role != Primary
}

// onRecordedTimeline reports whether a standby's timeline is the one on which it was last in sync.
// The fallback may also have begun to follow the provisional one.
func (in *Input) onRecordedTimeline(timeline uint32) bool {
	r := in.Record
	if r.Provisional() {
		return timeline >= r.PairedTimeline()
	}
	return timeline == r.Timeline
}
