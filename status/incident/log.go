// Package incident records when health checks failed and applications were down, and tells that as
// incidents. Closing alarms, shimctl history and the status page share it. It has no clock and does
// no I/O.
package incident

import (
	"cmp"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
)

const (
	// maxFaults limits a Log to about 150 KB. maxApplications keeps one outage from filling it.
	maxFaults, maxApplications = 500, 50
	// minAge leaves out the moments of a switchover or a start.
	minAge = 3 * time.Second
	// detection is how long members and checks may take to notice the same event.
	detection = 30 * time.Second
	// podDetection is how long after the loss of a server its pods may be found to be down.
	podDetection = 90 * time.Second
)

// Precision is that of a fault's times.
const Precision = time.Second

// siteUnreachable is the code of the fault that a remote witness records while it hears no server. Only the
// servers can record an outage. It is no check, so all releases tell it by its summary.
const siteUnreachable health.Code = "site_unreachable"

// Fault is a period in which a check failed, or an application was down.
type Fault struct {
	Code        health.Code `json:"code"`
	Subject     string      `json:"subject,omitempty"`
	Application string      `json:"application,omitempty"`
	// Summary is the condition's first one.
	Summary string    `json:"summary,omitempty"`
	From    time.Time `json:"from"`
	// Until is zero until a recovery is observed.
	Until time.Time `json:"until,omitzero"`
	// Earlier means that its observer had just started, so it may have begun before From.
	Earlier bool `json:"earlier,omitempty"`
	// Isolated names its observer if that reached no other member, and may have been the only one affected.
	Isolated string `json:"isolated,omitempty"`
}

// IsOpen reports whether no recovery has been observed.
func (f Fault) IsOpen() bool { return f.Until.IsZero() }

func (f Fault) endsAfter(t time.Time) bool { return f.IsOpen() || f.Until.After(t) }

// endAt returns Until for a recovery at t.
func (f Fault) endAt(t time.Time) time.Time { return latest(f.From.Add(Precision), stamp(t)) }

// key is what it is about. An application's outage continues when its code changes.
func (f Fault) key() string { return cmp.Or(f.Application, string(f.Code)+" "+f.Subject) }

func (f Fault) isLostServer(r *record.Record) bool {
	return f.Code == healthcode.MemberUnreachable &&
		slices.ContainsFunc(r.Members, func(m record.Member) bool { return m.Name == f.Subject && m.Role == record.Data })
}

// Log has the latest faults, oldest first. It changes only when one begins or ends. Its methods return copies.
type Log []Fault

// Observation is what a member sees at one moment.
type Observation struct {
	// Started is when the member began to observe.
	Now, Started time.Time
	Report       health.Report
	Record       *record.Record
	// Isolated is the member's name if it reaches no other one.
	Isolated string
}

// Observe ends the faults that are observed to be over, and adds the new ones.
func (l Log) Observe(o Observation) Log {
	l = slices.Clone(l)
	var current Log
	for _, c := range slices.Backward(o.Report) { // a lost server comes before its applications
		partOfSite := c.Code == healthcode.MemberUnreachable && healthcode.IsSiteUnreachable(o.Report)
		if isWorthRecording(c) && !partOfSite && !l.isOrdinaryStart(c, o.Now) {
			current = append(current, faultsOf(c, o.Now)...)
		}
	}
	for _, f := range current {
		if l.open(f) < 0 {
			f.From = l.startOf(f, o)
			f.Earlier = f.From.Sub(o.Started) < detection
			l = append(l, f)
		}
	}
	for i, f := range l {
		if !f.IsOpen() {
			continue
		}
		if o.Now.Sub(f.From) < detection {
			l[i].Isolated = cmp.Or(f.Isolated, o.Isolated)
		}
		if ago, over := f.recovery(o.Report); over && current.open(f) < 0 {
			l[i].Until = f.endAt(o.Now.Add(-ago))
		}
	}
	return l.normalized()
}

// isOrdinaryStart reports whether k3s is still expected to start, and no fault has led to that, as
// during the installation. If it takes too long, it is recorded from its beginning.
func (l Log) isOrdinaryStart(c health.Condition, now time.Time) bool {
	isStarting := c.Waiting && (c.Code == healthcode.NodeNotReady || c.Code == healthcode.KubernetesUnreachable)
	followsFault := slices.ContainsFunc(l, func(f Fault) bool { return f.endsAfter(now.Add(-c.Age - detection)) })
	return isStarting && !followsFault
}

func isWorthRecording(c health.Condition) bool {
	switch {
	case len(c.Applications) > 0: // also while they are starting
		return true
	case !c.Fails() || c.Unsupported || c.Impact == health.Notice:
		return false
	case c.ImpliedBy != "" && c.Code != healthcode.MemberUnreachable:
		return false
	case c.Impact.Rank() >= health.NotArmed.Rank(),
		c.Code == healthcode.NodeNotReady, c.Code == healthcode.KubernetesUnreachable:
		return c.Age >= minAge
	}
	return healthcode.Lookup(c.Code).Alarm != "" && healthcode.IsDue(c)
}

func faultsOf(c health.Condition, now time.Time) (all Log) {
	from := stamp(now.Add(-c.Age))
	if c.Get(healthcode.SiteUnreachable) {
		return Log{{Code: siteUnreachable, Summary: c.Observer + " could not reach the site.", From: from}}
	}
	if len(c.Applications) == 0 {
		return Log{{Code: c.Code, Subject: c.Subject, Summary: c.Summary, From: from}}
	}
	for i, name := range c.Applications {
		if i == maxApplications {
			return append(all, Fault{Code: c.Code, Application: "further applications", From: from})
		}
		all = append(all, Fault{Code: c.Code, Application: name, From: from})
	}
	return all
}

// open returns the index of the open fault about the same thing; -1 if there is none.
func (l Log) open(f Fault) int {
	return slices.IndexFunc(l, func(o Fault) bool { return o.IsOpen() && o.key() == f.key() })
}

// startOf returns when a new fault began. An application went down with its server, not when that was noticed.
func (l Log) startOf(f Fault, o Observation) time.Time {
	from := f.From
	if f.Application != "" {
		if o.Now.Sub(from) > podDetection && o.Now.Sub(o.Started) > detection {
			from = stamp(o.Now) // the condition's age is that of other applications
		}
		for _, lost := range l {
			if lost.IsOpen() && lost.isLostServer(o.Record) && lost.From.Before(from) && from.Sub(lost.From) < podDetection {
				from = lost.From
			}
		}
	}
	for _, past := range l {
		if past.key() == f.key() && past.Until.After(from) && past.Until.Sub(o.Now) < detection {
			return latest(past.Until, stamp(o.Now))
		}
	}
	return from
}

// recovery reports whether a fault that the report doesn't list is known to be over, and since how long.
func (f Fault) recovery(r health.Report) (ago time.Duration, over bool) {
	if f.Application != "" {
		_, complete := appstatus.DownApplications(r)
		return 0, complete
	}
	if f.IsSiteUnreachable() { // a witness that has just restarted knows nothing yet
		datastore := r.Get(health.DatastoreUnavailable, "")
		return 0, datastore.Status != health.Unknown && !datastore.Get(healthcode.SiteUnreachable)
	}

	c := r.Get(f.Code, f.Subject)
	removed := c.Impact == "" // its subject has left the cluster
	return c.Age, removed || c.Status == health.OK && !c.Unsupported
}

// Merge adds another member's faults. An open one only corrects the start of one that is open here too,
// because members that disagree would otherwise end and reopen it forever.
func (l Log) Merge(other Log, now time.Time) Log {
	all := slices.Clone(l)
	for _, f := range other {
		if !f.IsOpen() {
			if f.Until.After(f.From) && f.Until.Sub(now) < detection { // or its clock is wrong
				all = append(all, f)
			}
		} else if i := l.open(f); i >= 0 && l[i].Isolated == f.Isolated {
			all = append(all, f)
		}
	}
	return all.normalized()
}

// normalized sorts and limits the log, and joins the observations of each fault. The first observed recovery
// counts, because a member that was off sees it late. It reorders l.
func (l Log) normalized() (all Log) {
	slices.SortStableFunc(l, func(a, b Fault) int {
		if order := a.From.Compare(b.From); order != 0 {
			return order
		}
		return cmp.Or(cmp.Compare(a.key(), b.key()), cmp.Compare(a.Summary, b.Summary))
	})
	last := map[[2]string]int{}
	for _, f := range l {
		key := [2]string{f.key(), f.Isolated}
		i, ok := last[key]
		if !ok || !all[i].endsAfter(f.From) {
			last[key] = len(all)
			all = append(all, f)
			continue
		}
		all[i].Earlier = all[i].Earlier && f.Earlier
		if !f.IsOpen() && all[i].endsAfter(f.Until) {
			all[i].Until = f.Until
		}
	}
	excess := len(all) - maxFaults
	return slices.DeleteFunc(all, func(f Fault) bool {
		if f.IsOpen() {
			return false
		}
		excess--
		return excess >= 0
	})
}

// Backdate returns the report with the applications' downtime as ages, which a restart or a change of code
// doesn't reset.
func (l Log) Backdate(r health.Report, now time.Time) health.Report {
	r = slices.Clone(r)
	for i, c := range r {
		if !c.Fails() || len(c.Applications) == 0 {
			continue
		}
		for _, f := range faultsOf(c, now) {
			if at := l.open(f); at >= 0 {
				r[i].Age = max(r[i].Age, now.Sub(l[at].From))
			}
		}
	}
	return r
}

func stamp(t time.Time) time.Time { return t.UTC().Truncate(Precision) }

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
