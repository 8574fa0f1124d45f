package state

import (
	"errors"
	"time"

	"kineshim/failover/decide"
	"kineshim/postgres"
)

// The indexes of State.Lanes, one for each table of rules.
const (
	PostgresLane = iota
	SyncLane
	RaftLane
)

const (
	// retryFirst and retryMax limit the pause after a failed action.
	retryFirst, retryMax = 50 * time.Millisecond, 5 * time.Second
	// repeatAfter is the pause before the same rule may repeat an action that succeeded. That
	// shouldn't happen, and mustn't become a busy loop.
	repeatAfter = 25 * time.Millisecond
	// noSpaceRetry is the pause after a clone that didn't fit on the disk: each attempt costs the
	// primary a checkpoint.
	noSpaceRetry = 30 * time.Second
)

// ErrNotNow marks an action that isn't possible at the moment and needs no operator: it is retried
// soon, and doesn't count as a failure.
var ErrNotNow = errors.New("not possible yet")

// Lane schedules the actions of one kind, one at a time. It retries failures with a growing pause.
type Lane struct {
	// Running is the action in progress, or None.
	Running decide.Action
	// Failures counts the consecutive failures of the last step.
	Failures int

	last     decide.Step
	failure  string
	notUntil time.Time
	// noSpace is why the last clone was abandoned for lack of disk space. No clone is tried before
	// noSpaceUntil, whatever other actions ran in between.
	noSpace      string
	noSpaceUntil time.Time
}

// Verdict is what to do with an offered step.
type Verdict int

const (
	// Wait: nothing.
	Wait Verdict = iota
	// Cancel the running action, because the step is more urgent.
	Cancel
	// Start the step.
	Start
	// Retry the step, which has failed before for the same reason.
	Retry
)

// Offer takes the step that the last decision asks for. After Start or Retry, Finish must follow.
func (l *Lane) Offer(s decide.Step, now time.Time) Verdict {
	if l.Running != decide.None && s.Action != l.Running && decide.Preempts(s.Action, l.Running) {
		return Cancel
	}
	if l.Running != decide.None || s.Action == decide.None {
		return Wait
	}
	if s.Action != l.last.Action || s.Rule != l.last.Rule {
		l.Failures, l.notUntil = 0, time.Time{}
	}

	awaitsSpace := s.Action == decide.Clone && now.Before(l.noSpaceUntil)
	if now.Before(l.notUntil) || awaitsSpace {
		return Wait
	}

	verdict := Start
	if l.Failures > 0 && s.Why == l.last.Why {
		verdict = Retry
	}

	l.Running, l.last = s.Action, s
	return verdict
}

// Finish takes the result of the running action.
func (l *Lane) Finish(err error, canceled bool, now time.Time) {
	switch {
	case err == nil:
		l.Failures, l.notUntil, l.failure = 0, now.Add(repeatAfter), ""
	case canceled || errors.Is(err, ErrNotNow):
		l.notUntil = now.Add(retryFirst)
	default:
		l.Failures++
		l.failure = string(l.Running) + ": " + err.Error()
		l.notUntil = now.Add(min(retryMax, retryFirst<<min(l.Failures, 10)))
		if errors.Is(err, postgres.ErrNoRoom) {
			l.noSpace, l.noSpaceUntil = l.failure, now.Add(noSpaceRetry)
		}
	}

	l.Running = decide.None
}

// LastFailure returns why the last action failed; "" if it succeeded.
func (l *Lane) LastFailure(now time.Time) string {
	if now.Before(l.noSpaceUntil) {
		return l.noSpace
	}
	return l.failure
}
