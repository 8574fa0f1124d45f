package state

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
)

// This file is the only place that draws conclusions for the rules from the other node's WAL
// position.

// peerPositionIsCurrent reports whether the other node has read its position since the local
// PostgreSQL started. Only such a position includes all that this node had before.
//
// Without this check: node2 acknowledges a write, and its PostgreSQL hangs before the next
// observation. node1 restarts without that write, has reached the position that node2 keeps
// reporting, and serves.
func (s *State) peerPositionIsCurrent() bool {
	return s.Peer.lsn() != 0 && s.Peer.lsnAt.After(s.Run.UpSince)
}

// addWALComparison completes an input that has everything else.
func (s *State) addWALComparison(in *decide.Input) {
	in.WAL = s.compareWAL(in)
	in.Peer.PositionPending = in.Peer.Role.Runs() && !s.peerPositionIsCurrent()
	in.Peer.LacksFallbackWAL = s.Peer.lsn() < in.Record.EpochState().Fallback.LSN
}

// compareWAL compares the WAL of a PostgreSQL in recovery with the other node's.
func (s *State) compareWAL(in *decide.Input) decide.Comparison {
	if in.Local.Role != decide.Standby || !in.SharesTimeline() {
		return decide.WALUnknown
	}

	// A standby may have the first part of a record that a crash has truncated on the primary.
	// Yielding to it is harmless. But if it may not take over, "lacks" causes an outage or a jump of
	// the revisions, so only complete records count.
	provenEnd := s.Peer.lsn()
	if in.Peer.Role == decide.Standby && (in.Record.Paused || !in.Record.Promotable(in.Other)) {
		provenEnd = record.LSN(s.Peer.Last.GetReplayLsn())
	}

	switch {
	case provenEnd > in.Local.LSN: // however old that position is
		return decide.LacksWAL
	case s.Peer.lsn() <= in.Local.LSN && s.peerPositionIsCurrent():
		return decide.HasAllWAL
	}
	return decide.WALUnknown
}

// Verification tracks whether a start of PostgreSQL has cost acknowledged writes.
type Verification struct {
	// Done is true once the start is known to have cost none.
	Done bool
	// target is the primary's first current position, or 0. Under load, a streaming standby may never
	// reach the primary's latest one.
	target record.LSN
	// lackedAt is when the other node was last seen to have more WAL.
	lackedAt time.Time
}

// verifyWAL advances the verification.
func (s *State) verifyWAL(in *decide.Input) {
	if in.Local.Role != decide.Standby {
		return
	}

	v := &s.Run.Verification

	followsPrimary := in.Local.Streaming && in.PeerServes()
	if !followsPrimary {
		v.target = 0 // the primary may return with another history
	} else if v.target == 0 && s.peerPositionIsCurrent() {
		v.target = s.Peer.lsn()
	}

	reachedTarget := v.target != 0 && in.Local.LSN >= v.target
	v.Done = v.Done || reachedTarget || in.ProvesWALComplete()
}
