package state

import (
	"fmt"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres"
)

const (
	// StaleWalsender is the silence after which a walsender counts as stale.
	StaleWalsender = 3 * time.Second
	// writesStalledAfter is how long clients' writes may make no progress before that counts as a
	// failed probe: several times a commit of the largest batch on a slow disk.
	writesStalledAfter = 5 * time.Second
	// heldUpAfter is how long they may wait for a standby that lags. With the time to go solo, that is well below
	// the 10 s within which Kubernetes' leaders must renew their leases.
	heldUpAfter = 3 * time.Second
	// laggingBytes is more WAL than a standby lacks while it keeps up.
	laggingBytes = 256 << 10
	// joinTrial is how long commits must have waited for a standby before its next stall counts as
	// a new one. joinPause is the pause after a standby that stalled sooner.
	joinTrial, joinPause = 10 * time.Second, 5 * time.Second
)

// Primary is what the node knows about its PostgreSQL as the primary.
type Primary struct {
	// Promoting: this process is promoting PostgreSQL.
	Promoting bool
	// Epoch, Timeline and SwitchLSN describe this process's promotion of the running PostgreSQL;
	// zero: there was none.
	Epoch     uint64
	Timeline  uint32
	SwitchLSN record.LSN
	// Setup tracks the steps from the promotion to a running engine.
	Setup Failure
	// Generation identifies the session, for the gate.
	Generation uint64
	Session    Session
	Catalogs   CatalogRepair

	// WritesFailingSince is when write probes began to fail; zero: the last one succeeded.
	WritesFailingSince time.Time
	// WriteTrouble is why clients' writes don't complete; "" if they do.
	WriteTrouble string

	// wroteAt is when the engine or a slow probe last completed a write. Applications' commits don't
	// count, because they continue while the engine's session hangs.
	wroteAt time.Time
	// probeRefused is true if the last probe failed with an error that slowness doesn't explain.
	probeRefused bool

	walsenderPID int
}

// Session is the state for one lifetime of PostgreSQL's shared memory.
type Session struct {
	// Open: it has a sentinel. EpochCommitted: its barrier is durable. Engine: the engine runs.
	Open, EpochCommitted, Engine bool
	// StoppedForHandover is true from the engine's stop for a switchover or an upgrade, until that ends.
	StoppedForHandover bool
	// Proven: every commit has been shown to wait for the standby. Slot: the standby has its slot.
	Proven, Slot bool
	// StalledSince is when the standby stopped keeping up; zero: it keeps up.
	StalledSince time.Time
	// HeldUp: the standby makes progress, but is so far behind that clients' writes wait too long.
	HeldUp bool

	// flushed and standbyFlushed are the positions at the last observation.
	flushed, standbyFlushed record.LSN
	lag                     lagMark
	joinedAt, noJoinUntil   time.Time
	source                  sourceScrub
	// revision is the newest that the engine is known to have committed.
	revision int64
}

// SessionOpened begins the next generation.
func (s *State) SessionOpened() {
	s.Primary.Generation = uint64(s.nextToken())
	s.Primary.Session = Session{Open: true}
	s.Tenure.steppedDownAt = 0
}

// SoloConnected notes that commits no longer wait for the standby. One that was stopped cleanly
// hasn't stalled, and may rejoin at once.
func (s *State) SoloConnected(now time.Time) {
	session := &s.Primary.Session
	if !session.joinedAt.IsZero() && now.Sub(session.joinedAt) < joinTrial && !s.Peer.Last.GetLeaving() {
		session.noJoinUntil = now.Add(joinPause)
	}
}

// SoloDisconnected notes that commits wait for the standby, which has yet to be verified.
func (p *Primary) SoloDisconnected(now time.Time) { p.Session.Proven, p.Session.joinedAt = false, now }

// WritesWaited takes how long clients' writes have made no progress, and sets WriteTrouble or HeldUp.
// Waiting for the standby is never this node's trouble. A restore makes writes wait anyway.
func (s *State) WritesWaited(waited time.Duration, solo bool) {
	p := &s.Primary
	lags := !solo && p.Session.flushed > p.Session.standbyFlushed+laggingBytes
	p.WriteTrouble, p.Session.HeldUp = "", lags && waited >= heldUpAfter && s.Requests.Restores == 0

	standbyStalls := !solo && !p.Session.StalledSince.IsZero()
	if waited >= writesStalledAfter && p.Session.Engine && !lags && !standbyStalls {
		p.WriteTrouble = fmt.Sprintf("writes are stalled: none has completed for %v, "+
			"because PostgreSQL is hung or waiting for a lock", waited.Round(time.Second))
	}
}

// Probed takes the result of a write probe, and reports whether it is the first failure in a row.
func (p *Primary) Probed(err error, began time.Time) (first bool) {
	p.probeRefused = damage.IsRefusal(err)

	first = err != nil && p.WritesFailingSince.IsZero()
	if err == nil {
		p.WritesFailingSince = time.Time{}
	} else if first {
		p.WritesFailingSince = began
	}
	return first
}

// ProbedSlowly notes a probe that has committed, but too late to count as a success.
func (p *Primary) ProbedSlowly(now time.Time) {
	p.wroteAt, p.probeRefused = now, false
}

// EngineReached takes the engine's committed revision.
func (p *Primary) EngineReached(revision int64, now time.Time) {
	if revision > p.Session.revision {
		p.wroteAt = now
	}
	p.Session.revision = revision
}

// hungFor returns decide.Local.HungFor. The engine's writes don't excuse refused probes: its open
// session outlasts damage that keeps all new ones from working.
func (p *Primary) hungFor(now time.Time) time.Duration {
	failingFor := Since(now, p.WritesFailingSince)
	if p.probeRefused || p.wroteAt.IsZero() {
		return failingFor
	}
	return min(failingFor, now.Sub(p.wroteAt))
}

// noteStandby judges whether the standby keeps up. It does as long as it replies, and either makes
// progress or has flushed what this primary had flushed at the last observation.
func (p *Primary) noteStandby(obs *postgres.Observation, now time.Time) {
	s := &p.Session
	sender, found := walsenderOf(obs)
	replies := found && sender.State == "streaming" && sender.ReplyAge < StaleWalsender
	advances := sender.FlushLSN > s.standbyFlushed || sender.FlushLSN >= s.flushed

	switch {
	case replies && advances:
		s.StalledSince = time.Time{}
	case s.StalledSince.IsZero():
		s.StalledSince = now
	}
	if !found || sender.PID != p.walsenderPID || sender.FlushLSN < s.standbyFlushed {
		s.Proven = false // a restarted standby may have lost what it had before
	}

	s.lag.note(obs.FlushLSN, sender.FlushLSN, now)
	p.walsenderPID, s.standbyFlushed, s.flushed = sender.PID, sender.FlushLSN, obs.FlushLSN
}

// walsenderOf picks the standby's walsender; if there are several, the one that replied last.
func walsenderOf(obs *postgres.Observation) (best postgres.Standby, found bool) {
	for _, s := range obs.Standbys {
		onlyOneStreaming := s.State == "streaming" && best.State != "streaming"
		repliedLater := s.State == best.State && s.ReplyAge < best.ReplyAge
		better := !found || onlyOneStreaming || repliedLater
		if s.AppName == postgres.StandbyName && better {
			best, found = s, true
		}
	}
	return best, found
}

// BeginSolo checks once more, at the last moment, that commits may continue without the standby. It
// also prevents a pairing meanwhile: that needs a new proof, which waits for the running action.
func (s *State) BeginSolo(env *Env) bool {
	if rec := env.Record; env.Pairing || rec.Paired() || rec.Primary != s.Self || rec.Epoch != s.Primary.Epoch {
		return false
	}
	s.Primary.Session.Proven = false
	return true
}

// MayPair checks once more, at the last moment, that the standby is verified to be in sync.
func (s *State) MayPair(env *Env) bool {
	return !s.Tenure.Granted() && s.Primary.Session.Proven && !env.Solo && env.Raft.LeaseLeft > 0
}
