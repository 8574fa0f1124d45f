package state

import (
	"errors"
	"fmt"
	"time"

	"kineshim/failover/decide"
	"kineshim/failover/postgres"
	"kineshim/internal/record"
)

// Postgres is what the node knows about its own PostgreSQL, in any role.
type Postgres struct {
	Data postgres.DataState
	// Unread is why Data may be out of date: the last attempt to read it failed. "": it succeeded.
	Unread string
	// Inspecting: the first attempt is still to come, so Data says nothing.
	Inspecting bool
	// CopyLeft: there is a copy of the databases for an upgrade beside the data directory, complete
	// or not. Successor is the system identifier of a complete one.
	CopyLeft  bool
	Successor uint64

	// Up: PostgreSQL has started and not exited. Stopping: it is being stopped.
	Up, Stopping bool
	// DownSince is when it went down; zero: it is up. UpSince is when it last came up.
	DownSince, UpSince time.Time
	// Life changes whenever PostgreSQL starts, or its walreceiver is stopped or started. The result
	// of a query counts only if Life is the same before and after it.
	Life uint64
	// FailedStarts counts consecutive failed starts, and dataFailures those of them that the data
	// may have caused. walMissing: the last of those needed WAL that isn't on this disk.
	FailedStarts, dataFailures int
	walMissing                 bool

	// Obs is the last observation, requested at ObsBegan and received at ObsAt; zero after each start
	// and promotion.
	Obs             postgres.Observation
	ObsBegan, ObsAt time.Time
	// Observing tracks the observations that have failed since then.
	Observing    Failure
	Verification Verification
	// ReplicaEpoch is the epoch in which this process began its in-memory replica; 0: it has none.
	ReplicaEpoch uint64

	Table Table
	// DamageFound counts the copies of the data in which damage was found.
	DamageFound uint64
	// Statistics were read at StatisticsAt; zero: not yet.
	Statistics   postgres.Statistics
	StatisticsAt time.Time
	// StaleCollations were found by the last search. The next one is due at CollationsDue.
	StaleCollations []postgres.StaleCollation
	CollationsDue   time.Time
	// Progress is that of a long action.
	Progress postgres.Progress
}

// Received is the end of a standby's WAL.
func (p *Postgres) Received() record.LSN { return max(p.Obs.ReceiveLSN, p.Obs.ReplayLSN) }

// RunsSince reports whether the same PostgreSQL runs as in an earlier state.
func (p *Postgres) RunsSince(before *Postgres) bool { return p.Up && p.UpSince.Equal(before.UpSince) }

// StartFailed counts a failed start.
func (p *Postgres) StartFailed(err error) {
	p.FailedStarts++
	// A fresh clone would fail for these reasons too.
	for _, other := range []error{
		postgres.ErrSettings, postgres.ErrPrograms, postgres.ErrOtherMajor, postgres.ErrNoResources,
	} {
		if errors.Is(err, other) {
			return
		}
	}
	p.dataFailures++
	p.walMissing = errors.Is(err, postgres.ErrWALMissing)
}

func (p *Postgres) forgetFailedStarts() { p.FailedStarts, p.dataFailures, p.walMissing = 0, 0, false }

func (p *Postgres) forgetObservation() {
	p.Obs, p.ObsBegan, p.ObsAt = postgres.Observation{}, time.Time{}, time.Time{}
	p.Observing = Failure{}
}

// Role returns the state of the local PostgreSQL.
func (s *State) Role() decide.Role {
	pg := &s.Postgres
	switch {
	case pg.Up && (s.Primary.Epoch != 0 || !s.Primary.Promoting && !pg.ObsAt.IsZero() && !pg.Obs.InRecovery):
		return decide.Primary
	case pg.Up:
		return decide.Standby
	case !pg.Data.Exists:
		return decide.Absent
	case !pg.Data.Complete:
		return decide.Broken
	}
	return decide.Stopped
}

// PostgresStarted notes that PostgreSQL runs as a standby without an upstream.
func (s *State) PostgresStarted(now time.Time) {
	pg := &s.Postgres
	pg.Up, pg.Stopping, pg.DownSince, pg.UpSince = true, false, time.Time{}, now
	pg.StatisticsAt, pg.CollationsDue = time.Time{}, time.Time{}
	pg.Table, pg.Verification = Table{}, Verification{}
	s.Scrubs.ScrubBy(now.Add(scrubAfterStart))
	pg.forgetFailedStarts()
	pg.forgetObservation()
	s.UpstreamChanged(Frozen, now)
	s.Standby.Replay = Replay{}
	s.Primary.Setup, s.Primary.WritesFailingSince = Failure{}, time.Time{}
	s.Primary.end()
}

// PostgresExited notes that PostgreSQL has exited, for whatever reason.
func (s *State) PostgresExited(now time.Time) {
	s.Primary.noteExit(s.Postgres.Stopping, now)
	s.Postgres.Up, s.Postgres.DownSince, s.Postgres.Table = false, now, Table{}
	s.Postgres.forgetObservation()
	s.Primary.end()
}

// Promoted notes that PostgreSQL is read-write on a new timeline.
func (s *State) Promoted(epoch uint64, timeline uint32, switchLSN record.LSN) {
	p := &s.Primary
	p.Promoting, p.Epoch, p.Timeline, p.SwitchLSN = false, epoch, timeline, switchLSN
	p.WritesFailingSince, p.Session = time.Time{}, Session{}
	p.tookOverAt = min(p.tookOverAt, switchLSN) // without an incomplete last record
	s.Postgres.Data.Promotion.Epoch, s.Postgres.Data.Promotion.Timeline = epoch, timeline
	s.Postgres.forgetObservation()
	s.Postgres.Table.Check = Failure{}
	s.Standby.Frozen, s.Standby.UpstreamUnclear = false, false
}

// Cloned notes that the data directory has been replaced by a copy of the primary's.
func (s *State) Cloned() {
	s.Postgres.forgetFailedStarts()
	s.Rebuild.TailID, s.Postgres.Data.Damage = "", nil
}

// Observed takes an observation of PostgreSQL.
func (s *State) Observed(obs postgres.Observation, began, now time.Time) {
	s.Postgres.Obs, s.Postgres.ObsBegan, s.Postgres.ObsAt = obs, began, now
	s.Postgres.Observing = Failure{}
	if obs.InRecovery {
		s.Standby.Replay.note(obs, now)
		s.Standby.noteStreaming(obs.WalReceiver, now)
		s.noteRejoined()
		if s.Streams() {
			s.Primary.failedPromotions = 0
		}
	} else {
		s.Primary.noteStandby(&obs, now)
	}
}

// ObservationFailed notes that PostgreSQL didn't answer a query.
func (s *State) ObservationFailed(err error, began time.Time) {
	s.Postgres.Observing.Note(err, began)
	if s.Primary.Epoch != 0 && s.Primary.WritesFailingSince.IsZero() {
		s.Primary.WritesFailingSince = began
	}
}

// unresponsivePrimary returns a reason for operators if this primary can't pair, because it can't
// observe its standby. It isn't restarted while its writes succeed: it might not start again.
func (s *State) unresponsivePrimary(in *decide.Input) []string {
	if in.Local.Role != decide.Primary || in.Local.UnresponsiveFor < decide.DiagnoseAfter {
		return nil
	}
	return []string{fmt.Sprintf("the primary %s can't query its PostgreSQL (%q). If that can't be fixed, stop kineshim "+
		"there, and on %s run shimctl promote %[3]s --force (first shows what would be lost)",
		s.Self, s.Postgres.Observing.Last, s.Other)}
}
