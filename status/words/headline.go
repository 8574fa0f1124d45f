package words

import (
	"cmp"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Headline returns the worst present impact with its root cause, and the state of failover.
func Headline(r health.Report) string {
	headline := datastoreHeadline(r)

	// For its clients, a missing virtual address is an outage, whatever else is wrong.
	for _, c := range r {
		if c.Code == healthcode.AddressNotHeld && c.Fails() && !strings.Contains(headline, c.Summary) {
			headline += " " + c.Summary
		}
	}
	return headline
}

func datastoreHeadline(r health.Report) string {
	if c := r.Get(health.DatastoreUnavailable, ""); c.Status != health.OK {
		return cmp.Or(c.Summary, "The state of the datastore is unknown.")
	}
	failover := cmp.Or(r.Get(health.FailoverNotArmed, "").Summary, "It is unknown whether failover is armed.")
	switch worst := r.Worst(); {
	case worst == health.Unavailable:
		return r.Problems()[0].Summary
	case worst == health.ApplicationsDown:
		return r.Problems()[0].Summary + " " + failover
	case worst != "" && r.Armed():
		return failover + " Needs attention: " + r.Problems()[0].Summary
	}
	return failover
}
