package applications

import (
	"maps"
	"slices"
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

const (
	// repeatWithin is how soon after an offense another one counts as a repeat.
	repeatWithin = time.Hour
	// The first repeat is refused for firstRefusal, and each further one twice as long, up to maxRefusal.
	firstRefusal, maxRefusal = 30 * time.Second, 5 * time.Minute
	// reportRefusalFor is how long the check keeps failing after a refusal, so that the alarm isn't
	// resolved and sent again with each repeat.
	reportRefusalFor = 5 * time.Minute
	// reportOffenseFor is how long an offense stays in the status.
	reportOffenseFor = 24 * time.Hour
)

// deed is the reason for a disconnection, for clients, the log and the history.
func deed(filled observed.SharedResource) string { return "it filled PostgreSQL's " + string(filled) }

// offender is a database that has stopped the others, with the sessions of its last offense.
type offender struct {
	observed.Offender
	sessions []int
}

// offenders remembers which databases were disconnected. It is safe for concurrent use.
type offenders struct {
	// record adds an event to the history.
	record func(code health.Code, summary string)

	mu         sync.Mutex // guards byDatabase
	byDatabase map[string]offender
}

// add notes an offense, and returns for how long the database is refused. It isn't new while a process of the
// last one is still exiting. The history gets only the start of a series, which could otherwise fill it.
func (o *offenders) add(database string, sessions []int, what observed.SharedResource,
	now time.Time) (_ time.Duration, isNew bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	last := o.byDatabase[database]
	if now.Sub(last.At) > repeatWithin {
		last = offender{}
	}
	if slices.ContainsFunc(sessions, func(pid int) bool { return slices.Contains(last.sessions, pid) }) {
		return 0, false
	}

	next := observed.Offender{Database: database, Count: last.Count + 1, Filled: what, At: now}
	if last.Count > 0 {
		next.Refusal = min(max(firstRefusal, 2*last.Refusal), maxRefusal)
	}
	if what != last.Filled {
		o.record(healthcode.DatabaseDisconnected, "kineshim disconnected database "+database+": "+deed(what))
	}

	if o.byDatabase == nil {
		o.byDatabase = map[string]offender{}
	}
	o.byDatabase[database] = offender{next, sessions}
	return next.Refusal, true
}

// conditions returns the results of the checks DatabaseDisconnected and DatabaseRefused.
func (o *offenders) conditions(self string, now time.Time) []health.Condition {
	o.mu.Lock()
	defer o.mu.Unlock()

	var disconnected, refused []observed.Offender
	for _, database := range slices.Sorted(maps.Keys(o.byDatabase)) {
		last := o.byDatabase[database].Offender
		if now.Sub(last.At) < reportOffenseFor {
			disconnected = append(disconnected, last)
		}
		if last.Refusal > 0 && now.Sub(last.At) < last.Refusal+reportRefusalFor {
			refused = append(refused, last)
		}
	}

	result := func(code health.Code, all []observed.Offender) health.Condition {
		if len(all) == 0 {
			return health.Pass(code, self)
		}
		return health.Fail(code, self, observed.Offenders{Databases: all})
	}
	return []health.Condition{
		result(healthcode.DatabaseDisconnected, disconnected), result(healthcode.DatabaseRefused, refused),
	}
}

// SharedConditions returns the results of the checks DatabaseDisconnected and DatabaseRefused. s may be nil.
func (s *Server) SharedConditions(self string) []health.Condition {
	known := new(offenders)
	if s != nil && s.shared != nil {
		known = s.shared.offenders
	}
	return known.conditions(self, time.Now())
}
