package applications

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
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

// offense is a way in which a database stops the others.
type offense struct {
	// deed completes "it ...".
	deed, remedy string
}

// offender is a database's latest series of offenses.
type offender struct {
	offense
	count int
	// at, sessions and refusal are those of the last offense.
	at       time.Time
	sessions []int
	refusal  time.Duration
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
func (o *offenders) add(database string, sessions []int, what offense, now time.Time) (_ time.Duration, isNew bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	last := o.byDatabase[database]
	if now.Sub(last.at) > repeatWithin {
		last = offender{}
	}
	if slices.ContainsFunc(sessions, func(pid int) bool { return slices.Contains(last.sessions, pid) }) {
		return 0, false
	}

	next := offender{offense: what, count: last.count + 1, at: now, sessions: sessions}
	if last.count > 0 {
		next.refusal = min(max(firstRefusal, 2*last.refusal), maxRefusal)
	}
	if what != last.offense {
		o.record(healthcode.DatabaseDisconnected, fmt.Sprintf("kineshim disconnected database %s: it %s", database, what.deed))
	}

	if o.byDatabase == nil {
		o.byDatabase = map[string]offender{}
	}
	o.byDatabase[database] = next
	return next.refusal, true
}

// conditions returns the results of the checks DatabaseDisconnected and DatabaseRefused.
func (o *offenders) conditions(self string, now time.Time) []health.Condition {
	o.mu.Lock()
	defer o.mu.Unlock()

	disconnected := o.describe(healthcode.DatabaseDisconnected, self, "was disconnected", func(last offender) bool {
		return now.Sub(last.at) < reportOffenseFor
	})
	refused := o.describe(healthcode.DatabaseRefused, self, "is refused after each repeat", func(last offender) bool {
		return last.refusal > 0 && now.Sub(last.at) < last.refusal+reportRefusalFor
	})
	return []health.Condition{disconnected, refused}
}

// describe returns a condition that fails if any offender matches. The caller holds mu.
func (o *offenders) describe(code health.Code, self, consequence string, matches func(offender) bool) health.Condition {
	c := health.Fail(code, self, nil)
	var sentences []string
	for _, database := range slices.Sorted(maps.Keys(o.byDatabase)) {
		last := o.byDatabase[database]
		if !matches(last) {
			continue
		}

		sentences = append(sentences, fmt.Sprintf("Database %s %s, and %s.", database, last.deed, consequence))
		detail := fmt.Sprintf("database %s %s at %s UTC", database, last.deed, last.at.UTC().Format(time.DateTime))
		if last.refusal > 0 {
			detail += fmt.Sprintf(" (%d times in a row), and was refused for %v", last.count, last.refusal)
		}
		c = c.Because(detail).Do(last.remedy)
	}

	c.Summary = strings.Join(sentences, " ")
	return c.PassIfEmpty()
}

// SharedConditions returns the results of the checks DatabaseDisconnected and DatabaseRefused. s may be nil.
func (s *Server) SharedConditions(self string) []health.Condition {
	known := new(offenders)
	if s != nil && s.shared != nil {
		known = s.shared.offenders
	}
	return known.conditions(self, time.Now())
}
