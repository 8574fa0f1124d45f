package alarm

import (
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// observe updates the conditions from the view of the member named self. after is how long a kind of
// problem must last before it fires. For the other kinds, that depends on the check.
func (a *alarmState) observe(self string, v View, after map[Kind]time.Duration, now time.Time) {
	outage := *a.Conditions[NobodyServes]
	for _, k := range kinds {
		aboutStoppedVoter := v.forHost && k == NotArmed // which has no record
		needsRecord := k.isAboutFailover() && !aboutStoppedVoter

		switch {
		case k == FailedOver && v.forHost:
		case k == FailedOver:
			a.updateTakeovers(takeoversIn(v.Record), v.Report.Available(), now)
		case needsRecord && !v.Record.Initialized(): // a cluster that is being created has no clients yet
		case k == siteUnreachable:
			a.trackSite(v.conditions(k, self), after, now)
		case k == Damage && a.noteRepair(v.Report.Get(healthcode.DataRepaired, self)):
		default:
			a.track(k, v.conditions(k, self), after, now)
		}
	}
	a.Conditions[NotArmed].forgetIfPartOf(a.Conditions[NobodyServes])
	a.Conditions[NotArmed].forgetIfPartOf(a.Conditions[Workloads])

	// An isolated member can't know whether another node was serving. Afterwards only the primary knows:
	// if it is still the primary in the same epoch, no other node was. The others leave the report to it.
	switch c := a.Conditions[NobodyServes]; {
	case c.Open && !outage.Open:
		c.Epoch = v.Record.Epoch
	case !c.Open && outage.Open && c.CutOff && (v.Record.Primary != self || v.Record.Epoch != c.Epoch):
		a.skip(NobodyServes)
	}
}

// forgetIfPartOf restarts the delay of a problem that began and ended with an outage, whose closing
// message has reported that time. It never affects a problem that persists.
func (c *condition) forgetIfPartOf(outage *condition) {
	isInGap := !c.Open && !c.firingSince.IsZero() && !c.clearSince.IsZero()
	wasReported := !outage.Open && (outage.Impact.IsOutage() || outage.OutageOver)
	beganWithin := outage.From.Sub(c.firstFailed) < clearAfter && c.firstFailed.Before(outage.Until)
	endedWithin := c.clearSince.Sub(outage.Until) < clearAfter

	if isInGap && wasReported && beganWithin && endedWithin {
		c.firingSince = time.Time{}
	}
}

// backdate allows for conditions that were failing before the first check, as after a change of the
// settings.
func (c *condition) backdate(firing health.Report, now time.Time) {
	for _, x := range firing {
		if began := now.Add(-x.Age); began.Before(c.firstFailed) {
			c.firstFailed = began
		}
	}
}

// track updates one kind from its conditions. While none fires and not all are known to be fine, nothing
// changes.
func (a *alarmState) track(k Kind, all health.Report, after map[Kind]time.Duration, now time.Time) {
	c := a.Conditions[k]
	firing := all.Where(func(x health.Condition) bool {
		_, fired := c.Fired[x.Key()]
		return x.Fails() && !x.Unsupported && x.ImpliedBy == "" && (after[k] > 0 || healthcode.IsDue(x) || fired)
	})
	unresolved := all.Where(c.awaits)
	if len(firing) == 0 && (c.Impact == health.ApplicationsDown || c.OutageOver) && c.Open {
		firing = leftAfterOutage(unresolved)
	}
	c.failing = false
	switch {
	case len(firing) > 0:
		before := *c
		a.update(k, new(factsOf(firing)), after, now)
		if c.Open {
			c.noteFiring(firing, unresolved, before, now)
		} else {
			c.backdate(firing, now)
		}
	case len(unresolved) == 0:
		a.update(k, nil, after, now)
		if !c.Open {
			c.Fired, c.Cases = nil, nil
		}
	case c.Open:
		c.clearSince = time.Time{}
	}
}

// leftAfterOutage returns the unresolved conditions, unless one may be an outage. The end of an outage must
// not wait for the checks of a server that stays off.
func leftAfterOutage(unresolved health.Report) (left health.Report) {
	for _, x := range unresolved {
		if x.Impact.IsOutage() {
			return nil
		}
		if !x.Fails() {
			x.Summary = x.Key() + " has no new result."
		}
		left = append(left, x)
	}
	return left
}

// awaits reports whether a condition keeps the alarm from being resolved. One that has fired must be
// observed to be OK, by evidence from after that. So must any that could mean an outage.
func (c *condition) awaits(x health.Condition) bool {
	if at, fired := c.Fired[x.Key()]; fired {
		return x.Status != health.OK || x.Unsupported || !x.At.IsZero() && x.At.Before(at.Truncate(time.Second))
	}
	if x.Unsupported {
		return x.Code == health.DatastoreUnavailable // a guess is no observation
	}
	return x.Status != health.OK && (x.Impact.IsOutage() || c.Fired == nil)
}

// noteFiring records which conditions fire. An ongoing incident is worth another message if another
// check fails, if one has a new case, if its impact changes, or if waiting hasn't helped.
func (c *condition) noteFiring(firing, unresolved health.Report, before condition, now time.Time) {
	fired, impact := map[string]time.Time{}, firing[0].Impact
	for _, x := range unresolved {
		if at, ok := c.Fired[x.Key()]; ok {
			fired[x.Key()] = at
		}
		if c.Impact.IsOutage() && x.Impact.Rank() > impact.Rank() { // the outage isn't known to be over
			impact, c.Facts = c.Impact, before.Facts
			c.failing = x.Fails()
		}
	}
	changed := impact != c.Impact || c.Facts.Act && !before.Facts.Act
	for _, x := range firing {
		if began := now.Add(-x.Age); !before.Open && began.Before(c.From) {
			c.From = began
		}
		if _, ok := fired[x.Key()]; !ok {
			fired[x.Key()] = now
			changed = changed || !slices.Contains(before.Facts.Codes, x.Code)
		}
	}

	hasNewCase := c.noteCases(firing, fired)
	if (changed || hasNewCase) && before.Open && before.Fired != nil {
		c.Changes++
		c.Skipped, c.waitingSince = false, time.Time{} // the member that sent it may be gone
	}
	c.OutageOver = !impact.IsOutage() && (c.OutageOver || c.Impact.IsOutage())
	c.Fired, c.Impact = fired, impact
}

// noteCases records the cases of the conditions that fire, and reports whether one is new. A condition
// that has fired keeps its cases while it is unknown, so that a restart repeats no message.
func (c *condition) noteCases(firing health.Report, fired map[string]time.Time) (hasNew bool) {
	all := map[string][]string{}
	for key, cases := range c.Cases {
		if _, ok := fired[key]; ok {
			all[key] = cases
		}
	}

	for _, x := range firing {
		cases, known := healthcode.Cases(x), all[x.Key()]
		if len(cases) > 0 {
			hasNew = hasNew || slices.ContainsFunc(cases, func(one string) bool { return !slices.Contains(known, one) })
			all[x.Key()] = cases
		}
	}

	c.Cases = all
	return hasNew
}

// update records that the problem exists, or that it doesn't if f is nil.
func (a *alarmState) update(k Kind, f *Facts, after map[Kind]time.Duration, now time.Time) {
	c := a.Conditions[k]
	if f == nil {
		if c.clearSince.IsZero() {
			c.clearSince = now
		}
		if now.Sub(c.clearSince) < min(clearAfter, after[k]) {
			return
		}
		c.firingSince = time.Time{}
		if c.Open {
			c.Open, c.Until = false, c.clearSince
			c.Count++
		}
		return
	}
	switch {
	case c.firingSince.IsZero():
		c.firingSince, c.firstFailed = now, now
	case !c.clearSince.IsZero() && !c.Open: // gaps don't count toward the delay
		c.firingSince = c.firingSince.Add(now.Sub(c.clearSince))
	}
	c.clearSince = time.Time{}
	if !c.Open && now.Sub(c.firingSince) >= after[k] {
		*c = condition{Open: true, From: c.firstFailed, Count: c.Count + 1, firingSince: c.firingSince}
	}
	if c.Open {
		c.Facts = *f
		c.failing = true
	}
}

// takeoverTime is how long the message about a failover waits for the new primary to serve.
const takeoverTime = time.Minute

// updateTakeovers records new failovers. Each counts as an incident that was resolved immediately.
func (a *alarmState) updateTakeovers(all []takeover, available bool, now time.Time) {
	c := a.Conditions[FailedOver]
	for _, t := range all {
		if t.epoch <= c.Epoch || t.at.Before(a.Began) {
			continue
		}
		if !available && now.Sub(t.at).Abs() < takeoverTime {
			return
		}
		*c = condition{From: t.at, Until: t.at, Count: c.Count + countPerIncident, Epoch: t.epoch,
			Facts: t.facts(), predatesStart: t.at.Before(a.started)}
		if now.Sub(t.at) > staleAfter {
			a.skip(FailedOver)
		}
	}
}
