package state

import (
	"fmt"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/record"
	"kineshim/postgres"
)

const (
	// replayStuckAfter is how long a standby may replay nothing although it has received more.
	replayStuckAfter = 5 * time.Second
	// replayLateAfter is how old a standby's data may get while it keeps replaying. A promotion
	// would take about as long.
	replayLateAfter = 30 * time.Second
	// A standby has caught up when it is less than replayFresh and replayBacklog behind, which
	// takes a second or two to replay.
	replayFresh   = 5 * time.Second
	replayBacklog = 64 << 20
)

// Replay tracks how a standby replays the WAL that it has received, since a promotion waits
// for all of it. The zero value is a standby that has just started.
type Replay struct {
	at    record.LSN
	moved time.Time
	lag   lagMark
	// caughtUp: it has had almost nothing left to replay, and has not fallen behind since.
	caughtUp bool
	// settingsTooSmall: PostgreSQL must be restarted before it can replay or be promoted.
	settingsTooSmall bool
	// Trouble is why this standby can't be promoted quickly; "" if it can.
	Trouble string
}

// note takes an observation of the standby.
func (r *Replay) note(obs postgres.Observation, now time.Time) {
	received := max(obs.ReceiveLSN, obs.ReplayLSN)
	if obs.ReplayLSN != r.at || received == obs.ReplayLSN || r.moved.IsZero() {
		r.at, r.moved = obs.ReplayLSN, now
	}

	r.lag.note(received, obs.ReplayLSN, now)
	behind, backlog := r.lag.behind(obs.ReplayLSN, now), uint64(received-obs.ReplayLSN)
	streams := obs.WalReceiver.Status == "streaming"
	if !streams { // the rest may be a partial record that will never be completed
		behind = 0
	}

	stuck := streams && now.Sub(r.moved) > replayStuckAfter
	switch {
	case obs.ReplayPaused || stuck || behind > replayLateAfter:
		r.caughtUp = false
	case behind <= replayFresh && backlog <= replayBacklog:
		r.caughtUp = true
	}

	r.settingsTooSmall = obs.SettingTooSmall != ""
	switch {
	case r.settingsTooSmall:
		r.Trouble = "it can't replay, because the primary has a larger " + obs.SettingTooSmall +
			": PostgreSQL must be restarted here"
	case obs.ReplayPaused:
		r.Trouble = "its replay was paused manually: run SELECT pg_wal_replay_resume() there"
	case stuck:
		r.Trouble = fmt.Sprintf("it has replayed nothing for more than %v although it has received WAL: "+
			"see PostgreSQL's log there", replayStuckAfter)
	case !r.caughtUp:
		r.Trouble = fmt.Sprintf("it has %s left to replay, and a promotion would wait for that", bytesize.Format(backlog))
	default:
		r.Trouble = ""
	}
}
