package statuspage

import (
	"fmt"
	"strings"

	"kineshim/internal/health"
	"kineshim/status/incident"
)

// maxApplicationsNamed limits the list in an outage's entry.
const maxApplicationsNamed = 8

// outageEntry describes an outage. Only one that the report confirms is in the present tense.
func outageEntry(o incident.Outage) Entry {
	e := Entry{At: o.From().UnixMilli(), Why: strings.Join(o.Causes, " "), Phases: downtimes(o)}
	subject, state, plural := affected(o)

	was, hasBeen := "was", "has been"
	if plural {
		was, hasBeen = "were", "have been"
	}

	switch o.Status {
	case health.OK:
		e.Outage, e.Title = OutageOver, fmt.Sprintf("%s %s %s for %s", subject, was, state, length(o))
	case health.Failing:
		e.Outage, e.Title = OutageCurrent, fmt.Sprintf("%s %s %s for %s", subject, hasBeen, state, length(o))
	default:
		e.Outage, e.Title = OutageUnconfirmed, fmt.Sprintf("%s %s %s; no recovery is confirmed yet", subject, was, state)
	}
	return e
}

// affected returns what an outage is about, in the words of the headline.
func affected(o incident.Outage) (subject, state string, plural bool) {
	switch first := o.Faults[0]; {
	case first.IsSiteUnreachable():
		return "the site", "unreachable from the witness", false
	case first.Code == health.WritesStalled:
		return "writes", "stalled", true
	case o.Impact == health.Unavailable:
		return "the datastore", "unavailable", false
	case first.Application != "" && len(o.Faults) == 1:
		return first.Application, "down", false
	}
	return "applications", "down", true
}

func length(o incident.Outage) string {
	longest := o.Longest()
	if len(o.Faults) == 1 || longest.Earlier {
		return faultLength(longest)
	}
	return "up to " + faultLength(longest)
}

func faultLength(f incident.Fault) string {
	text := roughly(max(f.Length(), incident.Precision))
	if f.Earlier {
		return "at least " + text
	}
	return text
}

// downtimes lists the applications of an outage that has several.
func downtimes(o incident.Outage) (all []string) {
	if len(o.Faults) == 1 {
		return nil
	}

	for i, f := range o.Faults {
		switch {
		case i == maxApplicationsNamed:
			return append(all, "and more")
		case o.Status == health.Unknown:
			all = append(all, f.Application)
		default:
			all = append(all, f.Application+" for "+faultLength(f))
		}
	}
	return all
}
