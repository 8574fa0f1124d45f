package words

import (
	"cmp"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Headline returns the worst present impact with its root cause, and the state of failover.
func Headline(r health.Report) string {
	parts := datastoreHeadline(r)

	// For its clients, a missing virtual address is an outage, whatever else is wrong.
	for _, c := range r {
		if c.Code == healthcode.AddressNotHeld && c.Fails() {
			parts = append(parts, c.Summary)
		}
	}
	return strings.Join(health.Union(parts), " ")
}

func datastoreHeadline(r health.Report) []string {
	if c := r.Get(health.DatastoreUnavailable, ""); c.Status != health.OK {
		return []string{cmp.Or(c.Summary, "The state of the datastore is unknown.")}
	}

	failover := cmp.Or(r.Get(health.FailoverNotArmed, "").Summary, "It is unknown whether failover is armed.")
	switch worst := r.Worst(); {
	case worst == health.Unavailable:
		return []string{r.Problems()[0].Summary}
	case worst == health.ApplicationsDown:
		return []string{r.Problems()[0].Summary, failover}
	case worst != "" && r.Armed():
		return []string{failover, "Needs attention:", r.Problems()[0].Summary}
	}
	return []string{failover}
}

// WithCause appends the root cause to a summary.
func WithCause(c, cause health.Condition) health.Condition {
	c.Effect = cmp.Or(c.Effect, c.Summary)
	c.Summary += " Cause: " + cause.Summary
	return c
}

// Doubts names the checks that should have a result and have none, with a line for each reason.
func Doubts(r health.Report) (lines []string) {
	var reasons []string
	keysOf := map[string][]string{}
	for _, c := range r.Where(health.Condition.IsDoubtful) {
		if keysOf[c.Summary] == nil {
			reasons = append(reasons, c.Summary)
		}
		keysOf[c.Summary] = append(keysOf[c.Summary], c.Key())
	}

	for _, reason := range reasons {
		keys := keysOf[reason]
		subject := keys[0] + " has"
		if len(keys) > 1 {
			subject = strings.Join(keys, ", ") + " have"
		}
		lines = append(lines, subject+" no result. "+cmp.Or(reason, "No member has reported it yet."))
	}
	return lines
}
