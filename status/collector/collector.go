// Package collector turns a member's own conditions, and the other members' reports, into its report.
//
// It does no I/O, and has no clock.
package collector

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/status/words"
)

const (
	// patience is how long the advice to wait holds without progress, and maxPatience how long with it.
	patience, maxPatience = 2 * time.Minute, time.Hour
	// shortPatience replaces patience if nothing is known to be in progress.
	shortPatience = 15 * time.Second
	// unknownFor is how long a check may have no result. The first scrub of a large copy takes longer, and
	// so does the first backup over a slow link.
	unknownFor, slowUnknownFor = 10 * time.Minute, 6 * time.Hour
)

// Member is a member of the cluster, as the collecting one knows it.
type Member struct {
	Name            string
	Server, Primary bool
	// Answered means that it has recently sent Report, Age ago.
	Answered bool
	Report   health.Report
	Age      time.Duration
}

// Collector builds one member's reports, and remembers the ages. It is safe for concurrent use.
type Collector struct {
	// Self is the member's name.
	Self string

	mu    sync.Mutex // guards since
	since map[[2]string]aging
}

// aging is since when a condition has had a status, and has made no progress.
type aging struct {
	status          health.Status
	doubtful        bool
	since, advanced time.Time
	progress        string
	lateStep        string
	lateSince       time.Time
}

// Collect returns a report with a condition for each check and subject. own are this member's
// observations. What it doesn't know comes from the other members, or stays unknown.
func (col *Collector) Collect(now time.Time, own []health.Condition, members []Member) health.Report {
	col.mu.Lock()
	defer col.mu.Unlock()
	r := words.Say(col.complete(own, members))
	markSymptoms(r, col.Self, members)
	outage := r.Get(health.DatastoreUnavailable, "").Fails()
	for i := range r {
		if r[i].Observer == col.Self && r[i].Code != healthcode.CheckUnknown {
			col.age(&r[i], now, outage)
		}
	}
	for i, c := range r {
		switch {
		case c.Observer != col.Self:
			col.endDoubt(c)
		case c.Code == healthcode.CheckUnknown:
			r[i] = lastingUnknowns(r, c)
			col.age(&r[i], now, outage)
		case c.Get(healthcode.SiteUnreachable): // the unreachable servers are its effect, not its cause
		case c.Fails() && (c.Code == health.DatastoreUnavailable || c.Code == health.FailoverNotArmed):
			r[i] = explain(r, c)
		}
	}
	slices.SortStableFunc(r, func(a, b health.Condition) int { return cmp.Compare(b.Impact.Rank(), a.Impact.Rank()) })
	return r
}

// complete returns the conditions in the order of the table, followed by those with other codes.
func (col *Collector) complete(own health.Report, members []Member) (r health.Report) {
	observe := func(c health.Condition) health.Condition {
		c.Observer, c.Impact = col.Self, healthcode.Lookup(c.Code).Impact
		return c
	}
	if own.Get(healthcode.MemberExcluded, col.Self).Fails() { // the others' reports are about a cluster without it
		members = slices.Clone(members)
		for i := range members {
			members[i].Answered, members[i].Report = false, nil
		}
	}
	r = make(health.Report, 0, 2*len(healthcode.Checks))
	sources := slices.SortedStableFunc(slices.Values(members), func(a, b Member) int { return b.trust() - a.trust() })
	for _, check := range healthcode.Checks {
		for _, subject := range subjects(check, members) {
			r = append(r, col.merge(observe(own.Get(check.Code, subject)), sources))
		}
	}
	for _, c := range own {
		if healthcode.Lookup(c.Code).Scope == healthcode.Occasional {
			r = append(r, observe(c))
		}
	}
	for _, m := range members {
		for _, c := range m.Report {
			if healthcode.Lookup(c.Code).Impact == "" && c.Fails() && m.mayReport(c) && !r.Get(c.Code, c.Subject).Fails() {
				r = append(r, m.adopt(c))
			}
		}
	}
	return r
}

func subjects(c healthcode.Check, members []Member) (names []string) {
	if c.Scope == healthcode.Cluster {
		return []string{""}
	}
	for _, m := range members {
		if c.Scope == healthcode.EachMember || (c.Scope == healthcode.EachServer && m.Server) {
			names = append(names, m.Name)
		}
	}
	return names
}

// trust prefers a server that reaches the serving primary to one that is cut off, and then the primary.
func (m Member) trust() (n int) {
	if m.Report.Serving() {
		n += 2
	}
	if m.Primary {
		n++
	}
	return n
}

// merge replaces an unknown condition with the first member's result.
func (col *Collector) merge(own health.Condition, members []Member) health.Condition {
	if own.Status != health.Unknown || own.Code == healthcode.CheckUnknown {
		return own
	}
	server := isServer(members, col.Self)
	for _, m := range members {
		if !m.Answered || !m.mayReport(own) {
			continue
		}
		c := m.Report.Get(own.Code, own.Subject)
		if c.Status == health.OK || c.Fails() {
			return m.adopt(c)
		}
		own.Summary = cmp.Or(own.Summary, c.Summary)
		if (c.Impact == "" || c.Unsupported) && (m.Name == own.Subject || !server) { // the one that should know
			own.Unsupported = true
		}
	}
	return own
}

func isServer(members []Member, name string) bool {
	return slices.ContainsFunc(members, func(m Member) bool { return m.Name == name && m.Server })
}

// mayReport limits a witness to its own machine, because it may have been stolen.
func (m Member) mayReport(c health.Condition) bool { return m.Server || c.Subject == m.Name }

func (m Member) adopt(c health.Condition) health.Condition {
	c.Observer, c.Age, c.ImpliedBy = m.Name, c.Age+m.Age, ""
	if known := healthcode.Lookup(c.Code).Impact; known != "" || !m.Server {
		c.Impact = cmp.Or(known, health.Attention)
	}
	return c
}

// endDoubt records that another member has supplied a result. Otherwise, two short gaps in its
// reports would count as one that has lasted from the first to the second.
func (col *Collector) endDoubt(c health.Condition) {
	key := [2]string{string(c.Code), c.Subject}
	if col.since[key].doubtful {
		delete(col.since, key)
	}
}

// age sets the age, and ends advice to wait that is overdue.
func (col *Collector) age(c *health.Condition, now time.Time, outage bool) {
	key := [2]string{string(c.Code), c.Subject}
	a := col.since[key]
	// The time in which a check couldn't have a result doesn't count against it.
	doubtful := c.IsDoubtful() || c.Get(healthcode.SiteUnreachable)
	if a.status != c.Status || a.doubtful != doubtful || now.Before(a.since) {
		a = aging{status: c.Status, doubtful: doubtful, since: now, advanced: now}
	}
	// A symptom outlasts its cause, as a Node isn't Ready when its server returns. Its grace begins then.
	if c.Fails() && c.ImpliedBy != "" && c.Impact == health.Attention {
		a.since, a.advanced = now, now
	}
	if a.progress != c.Escalation.Progress {
		a.progress, a.advanced = c.Escalation.Progress, now
	}
	if a.lateStep != c.Escalation.LateStep {
		a.lateStep, a.lateSince = c.Escalation.LateStep, now
	}
	if col.since == nil {
		col.since = map[[2]string]aging{}
	}
	col.since[key], c.Age = a, now.Sub(a.since)
	limit := patience
	if c.Escalation.Progress == "" {
		limit = shortPatience
	}
	if c.Waiting && c.Escalation.IfStuck != "" && (now.Sub(a.advanced) > limit || c.Age > maxPatience) {
		c.Waiting = false
		c.Fallbacks = without(c.Fallbacks, c.Escalation.IfStuck)
		c.Remedy = append([]string{c.Escalation.IfStuck}, c.Fallbacks...)
	}

	// That late step is to replace the member, which only a serving primary accepts.
	refused := outage && c.Code == healthcode.MemberUnreachable
	if c.Escalation.LateStep != "" && now.Sub(a.lateSince) >= c.Escalation.LateAfter && !refused {
		*c = c.OrElse(c.Escalation.LateStep)
	}
}

// markSymptoms sets ImpliedBy. A check has no result for a good reason while its subject is out of
// reach, or while this member can't see the cluster.
func markSymptoms(r health.Report, self string, members []Member) {
	failing := r.Where(health.Condition.Fails)
	for i, c := range r {
		if c.Status == health.OK {
			continue
		}
		check := healthcode.Lookup(c.Code)
		first := slices.IndexFunc(failing, func(cause health.Condition) bool {
			related := cause.Subject == c.Subject || cause.Subject == ""
			mutual := check.Mutual && isServer(members, cause.Subject)
			if listed := (related || mutual) && slices.Contains(check.ImpliedBy, cause.Code); listed || c.Fails() {
				return listed
			}
			switch cause.Code {
			case health.DatastoreUnavailable, healthcode.MemberUnreachable, healthcode.PostgresNotReady:
				return related
			case healthcode.MemberExcluded, healthcode.AgentStalled:
				return related || cause.Subject == self
			case healthcode.KubernetesUnreachable:
				return check.Alarm == healthcode.Lookup(cause.Code).Alarm
			case healthcode.PartLeftOut: // for any subject, because the servers also run checks on each other
				return slices.Contains(cause.Get(healthcode.Suspends), c.Code)
			}
			return false
		})
		if first >= 0 {
			r[i].ImpliedBy = failing[first].Code
		}
	}
}

// lastingUnknowns returns the result of CheckUnknown.
func lastingUnknowns(r health.Report, result health.Condition) health.Condition {
	overdue := r.Where(func(c health.Condition) bool {
		isBackups := healthcode.Lookup(c.Code).Alarm == healthcode.Lookup(healthcode.BackupBehind).Alarm
		if c.Code == healthcode.DataUnverified || (isBackups && c.Code != healthcode.BackupBehind) {
			return c.IsDoubtful() && c.Age >= slowUnknownFor
		}
		return c.IsDoubtful() && c.Age >= unknownFor
	})

	result.Status, result.ImpliedBy = health.OK, ""
	if len(overdue) > 0 {
		result.Status, result.Params = health.Failing, observed.OverdueChecks{Checks: overdue}
	}
	return words.SayOne(result)
}

// explain adds the root causes of an outage, or of failover not being armed. Their remedies replace
// general advice to wait.
func explain(r health.Report, c health.Condition) health.Condition {
	causes := r.Where(func(o health.Condition) bool {
		return o.Fails() && o.ImpliedBy == "" && healthcode.Lookup(o.Code).Explains
	})
	if len(causes) == 0 {
		return withStepsOf(c, nil)
	}

	c = words.WithCause(c, causes[0])
	if c.Escalation.IfStuck != "" {
		c.Remedy, c.Fallbacks, c.Waiting = nil, nil, true
	}
	c.Waiting = c.Waiting && !slices.ContainsFunc(causes, health.Condition.NeedsAction)
	return withStepsOf(c, causes)
}
