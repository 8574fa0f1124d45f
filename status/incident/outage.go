package incident

import (
	"cmp"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Outage is a period in which users were affected.
type Outage struct {
	Impact health.Impact
	// Status is Failing while it lasts, and OK if it is over. It is Unknown if the report shows neither.
	Status health.Status
	// Faults has one fault, or one for each of the applications that went down together, oldest first.
	// Their Until is the present unless Status is OK.
	Faults []Fault
	// Causes are the summaries of the faults that may have led to it.
	Causes []string
}

// From returns when it began.
func (o Outage) From() time.Time { return o.Faults[0].From }

// Longest returns the fault that lasted longest.
func (o Outage) Longest() Fault {
	return slices.MaxFunc(o.Faults, func(a, b Fault) int { return cmp.Compare(a.Length(), b.Length()) })
}

// Length returns the duration of a fault that isn't open.
func (f Fault) Length() time.Duration { return f.Until.Sub(f.From) }

// IsSiteUnreachable reports whether a remote witness heard no server. They may have been serving.
func (f Fault) IsSiteUnreachable() bool { return f.Code == siteUnreachable }

// Outages returns the outages of the log's incidents, oldest first. The log is a few seconds behind,
// so the report decides which of them are current.
func (l Log) Outages(r health.Report, now time.Time) (all []Outage) {
	current := currentOutages(r, now)
	faults := l.confirmed()
	for _, f := range current {
		if faults.open(f) < 0 {
			faults = append(faults, f)
		}
	}
	slices.SortStableFunc(faults, func(a, b Fault) int { return a.From.Compare(b.From) })

	for _, f := range faults {
		impact := f.impact(r)
		if !impact.IsOutage() {
			continue
		}

		status := health.OK
		if f.IsOpen() {
			status, f.Until = f.progress(current, r, now)
		}

		if i := slices.IndexFunc(all, func(o Outage) bool { return o.Status == status && o.includes(f) }); i >= 0 {
			all[i].Faults = append(all[i].Faults, f)
		} else {
			all = append(all, Outage{Impact: impact, Status: status, Faults: []Fault{f}, Causes: faults.causesOf(f)})
		}
	}
	return all
}

// currentOutages returns an open fault for each outage in a report.
func currentOutages(r health.Report, now time.Time) (all Log) {
	for _, c := range r {
		isSymptom := c.ImpliedBy != "" && len(c.Applications) == 0
		if c.Fails() && c.Impact.IsOutage() && !isSymptom {
			all = append(all, faultsOf(c, now)...)
		}
	}
	return all
}

// impact takes that of a later release's check from the report.
func (f Fault) impact(r health.Report) health.Impact {
	switch known := healthcode.Lookup(f.Code).Impact; {
	case f.IsSiteUnreachable():
		return health.Unavailable
	case known != "":
		return known
	}
	return r.Get(f.Code, f.Subject).Impact
}

// progress returns the status of an open fault, and its end or else the present.
func (f Fault) progress(current Log, r health.Report, now time.Time) (health.Status, time.Time) {
	if current.open(f) >= 0 {
		return health.Failing, latest(f.From, stamp(now))
	}
	if ago, over := f.recovery(r); over {
		return health.OK, f.endAt(now.Add(-ago))
	}
	return health.Unknown, latest(f.From, stamp(now))
}

// includes reports whether f is about another application that went down with those of the outage.
func (o Outage) includes(f Fault) bool {
	first := o.Faults[0]
	if first.Application == "" || f.Application == "" {
		return false
	}

	together := f.From.Sub(first.From) < podDetection && !f.From.After(first.Until)
	repeated := slices.ContainsFunc(o.Faults, func(other Fault) bool { return other.key() == f.key() })
	return together && !repeated
}

// causesOf returns the summaries of what was wrong when an outage began.
func (l Log) causesOf(outage Fault) (summaries []string) {
	for _, f := range l {
		if !f.From.Before(outage.From.Add(detection)) || f.From.After(outage.Until) {
			break
		}
		if f.endsAfter(outage.From) && f.mayExplain(outage) && !slices.Contains(summaries, f.Summary) {
			summaries = append(summaries, f.Summary)
		}
	}
	return summaries
}

func (f Fault) mayExplain(outage Fault) bool {
	if healthcode.Lookup(f.Code).Explains {
		return f.Code != outage.Code
	}

	onlyApplications := healthcode.Lookup(outage.Code).Impact == health.ApplicationsDown
	k3sIsDown := f.Code == healthcode.NodeNotReady || f.Code == healthcode.KubernetesUnreachable
	describesItself := f.Application == "" && f.key() == outage.key()
	return onlyApplications && (k3sIsDown || describesItself)
}
