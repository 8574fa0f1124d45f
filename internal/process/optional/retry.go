package optional

import (
	"slices"
	"time"
)

// Role is what a crash of this server would cost.
type Role int

const (
	// Solo is any server that is neither of the others. Nobody would serve.
	Solo Role = iota
	// Standby means that the other server is serving.
	Standby
	// PairedPrimary means that the standby would take over.
	PairedPrimary
)

// Situation is what decides whether this server may retry a part.
type Situation struct {
	Role Role
	// StandbyRuns has the parts that a paired primary knows its standby to run.
	StandbyRuns []string
}

// steadyAfter is how long a primary's situation must be unchanged for a retry. By then the standby has
// run its parts for StableAfter, and isn't retrying another one. Nor is the primary solo only because a
// retry has just crashed the standby. The margin is for the age of the standby's report.
const steadyAfter = StableAfter + StableAfter/20

// retries decides, during one run of the daemon, when a part is retried, and when its crashes are
// forgotten. It does no I/O. The times that it is given must not jump.
//
// Only one part is retried at a time, so that a crash of unknown cause shows which one is at fault.
type retries struct {
	names []string
	// started is when the parts that aren't left out began to run, and retriedAt when history.Retrying did.
	started, retriedAt time.Time
	// situation has been the same since changedAt.
	situation Situation
	changedAt time.Time
}

func newRetries(names []string, now time.Time) *retries {
	return &retries{names: names, started: now, changedAt: now}
}

// step updates the history. It returns the parts that have become stable, and the one that must now be
// retried, if any.
func (r *retries) step(h *history, s Situation, now time.Time) (stable []string, retry string) {
	if s.Role != r.situation.Role || !slices.Equal(s.StandbyRuns, r.situation.StandbyRuns) {
		r.situation, r.changedAt = s, now
	}

	for _, name := range r.names {
		if r.hasBecomeStable(h, name, now) {
			stable = append(stable, name)
			delete(h.Parts, name)
		}
	}
	if h.Retrying != "" && !slices.Contains(stable, h.Retrying) {
		return stable, ""
	}

	h.Retrying = ""
	for _, name := range r.names {
		if past := h.Parts[name]; past.isLeftOut() && r.mayRetry(name, past, now) {
			h.Retrying, h.Without, r.retriedAt = name, "", now
			break
		}
	}
	return stable, h.Retrying
}

func (r *retries) hasBecomeStable(h *history, name string, now time.Time) bool {
	if name == h.Retrying {
		return now.Sub(r.retriedAt) >= StableAfter
	}

	past, hasCrashed := h.Parts[name]
	return hasCrashed && !past.isLeftOut() && now.Sub(r.started) >= StableAfter
}

func (r *retries) mayRetry(name string, past record, now time.Time) bool {
	isSteady := now.Sub(r.changedAt) >= steadyAfter
	hasPaused := !now.Before(past.RetryAt)

	switch r.situation.Role {
	case Standby:
		return hasPaused
	case PairedPrimary:
		return hasPaused && isSteady && slices.Contains(r.situation.StandbyRuns, name)
	}

	leftOutAt := past.RetryAt.Add(-past.pause())
	return isSteady && now.Sub(leftOutAt) >= laterPause
}
