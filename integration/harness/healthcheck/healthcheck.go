// Package healthcheck checks, throughout a scenario, that what the members report is true: connected
// members agree, a failing client has a failing condition, and no alarm is resolved while its fault lasts.
// A scenario without any report fails too.
package healthcheck

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
)

const (
	// Stable is how long a contradiction must last. Members learn of a change at different times.
	Stable = 30 * time.Second
	// around is how long before and after a resolution its fault must have been in effect.
	around = 8 * time.Second
)

// Sample is what was seen at one moment.
type Sample struct {
	At time.Time
	// Reports are those of the members that answered. Silent are the others.
	Reports map[string]health.Report
	Silent  []string
	// Failing are the test's own clients that fail, by the kind of alarm that covers them.
	Failing []alarm.Kind
	// Messages have arrived since the last sample.
	Messages []alarm.Message
}

// Checker takes samples in order. Its zero value is ready.
type Checker struct {
	// Violations has each distinct one. Resolutions counts those that were checked.
	Violations  []string
	Resolutions int
	// Reports counts the members' reports that were checked.
	Reports int

	// since has what was true in the last sample, and since when.
	since   map[string]time.Time
	pending []resolution
}

type resolution struct {
	alarm.Message
	at time.Time
}

// Add checks a sample.
func (c *Checker) Add(s Sample) {
	c.Reports += len(s.Reports)
	contradictions, faults := s.contradictions(), s.faults()
	since := map[string]time.Time{}
	for _, what := range slices.Concat(slices.Collect(maps.Keys(contradictions)), slices.Collect(maps.Keys(faults))) {
		if since[what] = s.At; !c.since[what].IsZero() {
			since[what] = c.since[what]
		}
	}
	c.since = since
	for what, detail := range contradictions {
		if s.At.Sub(since[what]) >= Stable {
			c.violate(what + " for " + Stable.String() + ": " + detail)
		}
	}
	for _, m := range s.Messages {
		if m.State == "well" {
			c.pending = append(c.pending, resolution{m, s.At})
		}
	}
	for ; len(c.pending) > 0 && s.At.Sub(c.pending[0].at) >= around; c.pending = c.pending[1:] {
		r := c.pending[0]
		c.Resolutions++
		for what, kind := range faults {
			if kind == r.Kind && r.at.Sub(since[what]) >= around {
				c.violate(fmt.Sprintf("%s sent %q, although %s", r.Node, r.Headline, what))
			}
		}
	}
}

func (c *Checker) violate(what string) {
	if !slices.Contains(c.Violations, what) {
		c.Violations = append(c.Violations, what)
	}
}

// faults returns those in effect, with the kind of alarm that can't be resolved meanwhile.
func (s Sample) faults() map[string]alarm.Kind {
	all := map[string]alarm.Kind{}
	for _, kind := range s.Failing {
		all["the client for "+string(kind)+" fails"] = kind
	}
	for _, name := range s.Silent {
		all[name+" doesn't answer"] = alarm.NotArmed
	}
	return all
}

// contradictions returns what is wrong with the reports, with details.
func (s Sample) contradictions() map[string]string {
	all, explained := map[string]string{}, false
	for a, r := range s.Reports {
		explained = explained || slices.ContainsFunc(r.Problems(), func(c health.Condition) bool {
			return c.Code != healthcode.VoterVolatile // as in every cluster on tmpfs
		})
		for b, other := range s.Reports {
			if a < b && hears(r, b) && hears(other, a) && r.Worst() != other.Worst() {
				all[a+" and "+b+" disagree"] = fmt.Sprint(r.Problems().Keys(), " and ", other.Problems().Keys())
			}
		}
	}
	if len(s.Failing) > 0 && len(s.Reports) > 0 && !explained {
		all["a client fails, and no condition does"] = fmt.Sprint(s.Failing)
	}
	return all
}

// hears reports whether a report includes the member's own, and doesn't call it unreachable.
func hears(r health.Report, member string) bool {
	return !r.Get(healthcode.MemberUnreachable, member).Fails() &&
		slices.ContainsFunc(r, func(c health.Condition) bool { return c.Observer == member })
}
