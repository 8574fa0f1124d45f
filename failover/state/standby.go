package state

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres"
)

// Standby is what the node knows about its PostgreSQL as a standby.
type Standby struct {
	// Frozen and UpstreamUnclear: see Upstream.
	Frozen, UpstreamUnclear bool
	// upstreamFrom is the first token since the walreceiver was last stopped or started.
	upstreamFrom Token
	// UnstreamedSince is when it stopped streaming; zero: it streams.
	UnstreamedSince time.Time
	// receiverPID is the walreceiver that was streaming at the last observation; 0: none was.
	receiverPID int
	// WALRemoved: the primary has confirmed that it no longer has the WAL that comes next here.
	WALRemoved bool
	Replay     Replay
	WALCheck   WALCheck
	// Prepare tracks the rehearsal of the steps after a promotion.
	Prepare Failure
}

// Rebuild is what the node knows about its attempts to rewind or clone.
type Rebuild struct {
	// RewoundEpoch is the epoch of the last rewind, until the standby streams again.
	RewoundEpoch uint64
	// TailID names the set with this data directory's lost writes, until that directory is rebuilt. It
	// says where a clone must keep the directory, and never replaces a check.
	TailID string
	// Nonce identifies the last attempt, once that is over.
	Nonce string
	// LastErr is the last failure, until a rebuild has succeeded or is no longer needed.
	LastErr error
	// deniedUntil ends the pause after a permission error.
	deniedUntil time.Time
}

// deniedPause is time for a standby to stream again once a permission error is fixed. It also spaces
// the attempts to rewind, each of which stops PostgreSQL.
const deniedPause = 15 * time.Second

// AccessDenied notes that a permission error on either node keeps the standby from rejoining.
func (r *Rebuild) AccessDenied(err error, now time.Time) {
	r.LastErr, r.deniedUntil = err, now.Add(deniedPause)
}

// Upstream is the state of a standby's walreceiver.
type Upstream int

const (
	// Unclear: stopping or starting it has begun and not succeeded.
	Unclear Upstream = iota
	// Frozen: it is stopped, so the WAL position doesn't move.
	Frozen
	// Following: it connects to the primary.
	Following
)

// UpstreamChanged notes that the walreceiver was stopped or started.
func (s *State) UpstreamChanged(u Upstream, now time.Time) {
	b := &s.Standby
	b.Frozen, b.UpstreamUnclear = u == Frozen, u == Unclear
	b.UnstreamedSince, b.receiverPID, b.WALRemoved = now, 0, false
	b.WALCheck = WALCheck{}
	b.upstreamFrom = s.nextToken()
}

// noteStreaming notes whether the standby streams. A walreceiver also reports streaming for a
// moment when its primary has nothing for it, and then exits. So it counts only if the same one was
// streaming at the previous observation.
func (b *Standby) noteStreaming(r postgres.WalReceiver, now time.Time) {
	streams := r.Status == "streaming"
	switch {
	case streams && r.PID == b.receiverPID:
		b.UnstreamedSince, b.WALRemoved = time.Time{}, false
	case !streams && b.UnstreamedSince.IsZero():
		b.UnstreamedSince = now
	}

	b.receiverPID = 0
	if streams {
		b.receiverPID = r.PID
	}
}

// noteRejoined forgets the rebuilds of a standby that streams.
func (s *State) noteRejoined() {
	if !s.Standby.UnstreamedSince.IsZero() {
		return
	}

	s.Rebuild.RewoundEpoch = 0
	if len(s.Postgres.Data.Damage) == 0 {
		s.Rebuild.LastErr = nil
	}
}

// Streams reports whether PostgreSQL is a streaming standby that isn't being promoted.
func (s *State) Streams() bool {
	return s.Role() == decide.Standby && !s.Primary.Promoting && s.Standby.UnstreamedSince.IsZero()
}

// ReadStandby reports whether the local PostgreSQL may be read for the in-memory replica: it
// streams from the recorded primary on the recorded timeline, so its data are part of that
// primary's history. A standby that has just started may hold, and show, WAL that the primary
// lacks. It must also have passed its check.
func (s *State) ReadStandby(rec *record.Record) bool {
	if !s.followsRecord(rec) || !s.Run.Table.Checked || s.Postgres.Data.Damage.Scope() > damage.Applications {
		return false
	}
	if s.Postgres.ReplicaEpoch == 0 {
		// Whatever is loaded from now on is newer than any forced promotion so far.
		s.Postgres.ReplicaEpoch = rec.Epoch
	}
	return true
}

// followsRecord reports whether PostgreSQL streams from the recorded primary on the recorded timeline.
func (s *State) followsRecord(rec *record.Record) bool {
	return s.Streams() && !s.Standby.Frozen && !s.Standby.UpstreamUnclear &&
		rec.Primary == s.Other && rec.Timeline != 0 && s.Run.Obs.WalReceiver.Timeline == rec.Timeline
}
