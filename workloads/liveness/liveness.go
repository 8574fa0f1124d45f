// Package liveness decides whether the other server's machine is lost, from what this server and
// the witness hear of it. It does no I/O and has no clock.
package liveness

import "time"

const (
	// maxGap is the longest time between two observations. After a longer one, this process was
	// frozen, and may have missed a sign of life.
	maxGap = 5 * time.Second
	// stallAfter is the longest time between two calls of Running. After a longer one, this process has
	// stalled.
	stallAfter = 750 * time.Millisecond
	// outageAfter is how long this server must hear neither other member to have lost the majority.
	outageAfter = 3 * time.Second
	// steadyAfter is how long the machine must be heard without a pause to end a hold-off. A switch
	// that restarts may forward traffic briefly before it blocks its ports.
	steadyAfter = 10 * time.Second
)

// Tracker accumulates observations. It isn't safe for concurrent use.
type Tracker struct {
	// observed is the time of the last observation, and ran that of the last call of Running.
	observed, ran time.Time
	// heard is when anyone last heard the machine, and steadySince since when without a pause.
	heard, steadySince time.Time
	// unheard runs since it was last heard, and silence while both observers confirm that it is silent.
	unheard, silence stopwatch
	// unconfirmedSince is the time since which the witness can't confirm it; zero: it can.
	unconfirmedSince time.Time
	// confirmedFrom and confirmedAt are the first and the last of a series of confirmations that are at most
	// maxGap apart, without a sign of life. Unlike silence, it outlasts one late answer of the witness.
	confirmedFrom, confirmedAt time.Time
	// holdOffSince is the start of a hold-off, and holdOffCause its reason; "": there is none.
	holdOffSince time.Time
	holdOffCause string
}

// New returns a tracker. It starts with a hold-off, because the other machine may still be booting, unless
// its predecessor since this machine's boot was Settled.
func New(now time.Time, settled bool) *Tracker {
	t := &Tracker{observed: now, ran: now, heard: now, unheard: stopwatch{since: now}}
	if !settled {
		t.HoldOff("kineshim has started", now)
	}
	return t
}

// Settled reports whether no hold-off of this length is in effect.
func (t *Tracker) Settled(holdOff time.Duration, now time.Time) bool {
	return t.holdOffCause == "" || now.Sub(t.holdOffSince) >= holdOff
}

// HoldOff suspends verdicts, until the machine has been heard steadily or the time is over.
func (t *Tracker) HoldOff(cause string, now time.Time) {
	t.holdOffSince, t.holdOffCause, t.steadySince = now, cause, time.Time{}
}

// Running records that this process runs. Call it at least twice a second, and before each Verdict.
//
// A stall doesn't count as silence, because this process couldn't have heard the machine. Otherwise, if
// each server is paused for 3 s in turn, the first one would find 6 s of silence, and cut the other's power.
func (t *Tracker) Running(now time.Time) {
	if now.Sub(t.ran) > stallAfter {
		t.unheard.skip(t.ran, now)
		t.silence.skip(t.ran, now)
	}
	t.ran = now
}

// Heard records that this server or the witness heard the machine at the given time.
func (t *Tracker) Heard(at, now time.Time) {
	if t.steadySince.IsZero() || now.Sub(t.observed) > maxGap {
		t.steadySince = now
	}
	if now.Sub(t.steadySince) >= steadyAfter {
		t.holdOffCause = ""
	}
	t.observed, t.heard, t.unconfirmedSince = now, at, time.Time{}
	t.unheard, t.silence = stopwatch{since: at}, stopwatch{since: at}
	t.confirmedAt = time.Time{}
}

// Silent records that this server didn't hear the machine, and whether the witness confirms that.
func (t *Tracker) Silent(confirmed bool, now time.Time) {
	switch {
	case !confirmed:
		if t.unconfirmedSince.IsZero() {
			t.unconfirmedSince = t.observed
		}
		t.silence = stopwatch{}
		if now.Sub(t.unconfirmedSince) >= outageAfter {
			t.HoldOff("this server has lost contact with the majority", now)
		}
	case !t.silence.running() || now.Sub(t.observed) > maxGap:
		t.silence, t.unconfirmedSince = stopwatch{since: now}, time.Time{}
	}
	t.observed, t.steadySince = now, time.Time{}

	if confirmed {
		if now.Sub(t.confirmedAt) > maxGap {
			t.confirmedFrom = now
		}
		t.confirmedAt = now
	}
}

// Verdict is what is known about the machine.
type Verdict struct {
	// Heard is when it was last heard. It stays the same throughout an incident.
	Heard time.Time
	// Silent means that this server hasn't heard it for long enough.
	Silent bool
	// Lost means that the witness agrees, and that there is no hold-off. Otherwise, if it is silent,
	// Doubt has the reason.
	Lost  bool
	Doubt string
	// HeldOff means that the doubt ends with the hold-off, and Confirming that it ends once the witness
	// has agreed for long enough.
	HeldOff, Confirming bool
	// HoldOffEnds is zero unless HeldOff.
	HoldOffEnds time.Time
	// Confirmed is how long the witness has agreed without a break.
	Confirmed time.Duration
}

// Verdict judges the machine. after is how long it must be silent, and holdOff how long that lasts.
func (t *Tracker) Verdict(after, holdOff time.Duration, now time.Time) Verdict {
	v := Verdict{Heard: t.heard, Silent: t.unheard.elapsed(now) >= after && t.steadySince.IsZero()}
	if now.Sub(t.confirmedAt) <= maxGap {
		v.Confirmed = t.confirmedAt.Sub(t.confirmedFrom)
	}

	switch {
	case !v.Silent:
	case !t.silence.running() || now.Sub(t.observed) > maxGap:
		v.Doubt = "the witness hasn't confirmed it, and may be unreachable"
	case !t.Settled(holdOff, now):
		v.HeldOff, v.HoldOffEnds = true, t.holdOffSince.Add(holdOff)
		v.Doubt = t.holdOffCause + ", so the other one " + Deadline(v.HoldOffEnds)
	case t.silence.elapsed(now) < after:
		v.Doubt, v.Confirming = "the witness has only just confirmed it", true
	default:
		v.Lost = true
	}
	return v
}

// Deadline words the end of a hold-off.
func Deadline(end time.Time) string {
	return "has until " + end.UTC().Format(time.TimeOnly) + " UTC to return"
}
