package state

import (
	"fmt"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
	"kineshim/postgres"
)

// Run is everything that the node knows about the running PostgreSQL. Each start and each exit
// replaces the whole value, so none of these facts can outlive the server that it describes.
type Run struct {
	// Up is true from a successful start until the exit. Stopping is true once a rule has asked for
	// that exit.
	Up, Stopping bool
	UpSince      time.Time
	// validFrom is the oldest token whose results still count.
	validFrom Token

	// Obs is the last observation, requested at ObsBegan and received at ObsAt. A promotion clears it.
	Obs             postgres.Observation
	ObsBegan, ObsAt time.Time
	// Observing tracks the observations that have failed since ObsAt.
	Observing Failure

	Verification Verification
	Table        Table
	// Standby and Primary apply to PostgreSQL in those roles.
	Standby Standby
	Primary Primary

	// Statistics were read at StatisticsAt, which is zero before the first read.
	Statistics   postgres.Statistics
	StatisticsAt time.Time
}

// Received is the end of a standby's WAL.
func (r *Run) Received() record.LSN { return max(r.Obs.ReceiveLSN, r.Obs.ReplayLSN) }

// Token orders a query against the events that outdate its result. Take one before the query, and
// pass it to datanode.Node.Apply with the result.
type Token uint64

// Token returns the token for a query that begins now.
func (s *State) Token() Token { return s.token }

// Current reports whether PostgreSQL has run without an exit or a promotion since the token was
// taken.
func (s *State) Current(t Token) bool { return s.Run.Up && t >= s.Run.validFrom }

// SameUpstream reports whether the walreceiver hasn't been stopped or started since the token was
// taken. Only results about replication need that in addition.
func (s *State) SameUpstream(t Token) bool { return t >= s.Standby.upstreamFrom }

func (s *State) nextToken() Token {
	s.token++
	return s.token
}

// PostgresStarted notes that PostgreSQL runs as a standby without an upstream.
func (s *State) PostgresStarted(now time.Time) {
	s.Run = Run{Up: true, UpSince: now, validFrom: s.nextToken()}
	s.UpstreamChanged(Frozen, now)

	s.Postgres.DownSince = time.Time{}
	s.Postgres.forgetFailedStarts()
	s.Scrubs.ScrubBy(now.Add(scrubAfterStart))
}

// PostgresExited notes that PostgreSQL has exited, for whatever reason.
func (s *State) PostgresExited(now time.Time) {
	s.countExit(now)
	s.Run = Run{}
	s.Postgres.DownSince = now
}

// PromotionBegins notes that PostgreSQL may be read-write from now on.
func (s *State) PromotionBegins() {
	s.Primary.Promoting = true
	s.Run.validFrom = s.nextToken()
}

// Promoted notes that PostgreSQL has become read-write on a new timeline. It may have exited since.
func (s *State) Promoted(epoch uint64, timeline uint32, switchLSN record.LSN) {
	s.Postgres.Data.Promotion.Epoch, s.Postgres.Data.Promotion.Timeline = epoch, timeline
	s.Postgres.Data.Promotion.FinishedRecovery = false
	s.Tenure.tookOverAt = min(s.Tenure.tookOverAt, switchLSN) // without an incomplete last record
	if !s.Run.Up {
		return
	}

	run := &s.Run
	run.validFrom = s.nextToken()
	run.Primary.Promoting = false
	run.Primary.Epoch, run.Primary.Timeline, run.Primary.SwitchLSN = epoch, timeline, switchLSN

	// These facts described the recovery.
	run.Obs, run.ObsBegan, run.ObsAt = postgres.Observation{}, time.Time{}, time.Time{}
	run.Observing, run.Table.Check = Failure{}, Failure{}
	run.Standby = Standby{}

	s.Reindexing.promoted()
}

// Observed takes an observation of PostgreSQL.
func (s *State) Observed(obs postgres.Observation, began, now time.Time) {
	s.Run.Obs, s.Run.ObsBegan, s.Run.ObsAt = obs, began, now
	s.Run.Observing = Failure{}
	if obs.InRecovery {
		s.Standby.Replay.note(obs, now)
		s.Standby.noteStreaming(obs.WalReceiver, now)
		s.noteRejoined()
		if s.Streams() {
			s.Tenure.failedPromotions = 0
		}
	} else {
		s.Primary.noteStandby(&obs, now)
	}
}

// ObservationFailed notes that PostgreSQL didn't answer a query.
func (s *State) ObservationFailed(err error, began time.Time) {
	s.Run.Observing.Note(err, began)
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
		s.Self, s.Run.Observing.Last, s.Other)}
}
