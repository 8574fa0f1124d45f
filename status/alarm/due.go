package alarm

import (
	"slices"
	"time"
)

const (
	// perHour limits the routine messages of one kind to one target. failoversPerHour takes its place for
	// failovers, and allows for an evening of drills.
	perHour, failoversPerHour = 4, 12
	// After flappingPerHour messages, a recovery must last stableAfter before it is sent.
	flappingPerHour, stableAfter = 12, 3 * time.Minute
)

// urgency says whether a target needs a message, and whether the rate limit applies to it.
type urgency int

const (
	notDue urgency = iota
	routine
	// urgent messages announce an outage or a power cut, or end what was announced. They have no limit.
	urgent
)

// due returns the kinds to send to the target now, in order, and those that the rate limit delays.
func (a *alarmState) due(target string, now time.Time) (soon, later []Kind) {
	for _, k := range kinds {
		last := a.Targets[target][k]
		last.forgetOldMessages(now)

		limit := perHour
		if k == FailedOver {
			limit = failoversPerHour
		}

		u := a.urgency(k, last, now)
		if u == routine && len(last.Sent) >= limit {
			later = append(later, k)
		} else if u != notDue {
			soon = append(soon, k)
		}
	}
	return soon, later
}

// urgency compares the state of one kind with what a target was last sent about it.
func (a *alarmState) urgency(k Kind, last *lastSent, now time.Time) urgency {
	c := a.Conditions[k]
	isFiring := c.Open && c.failing
	isResolved := !c.Open && !a.firingAgain(k)
	missedAnIncident := c.Count >= last.Count+countPerIncident

	switch {
	case isFiring && last.Open:
		return c.urgencyOfUpdate(last)
	case isFiring && !c.Skipped:
		return c.urgencyOfFirstMessage()
	case isResolved && last.Open:
		return c.urgencyOfResolution(last, now)
	case isResolved && missedAnIncident:
		return routine
	}
	return notDue
}

func (c *condition) urgencyOfFirstMessage() urgency {
	if c.Impact.IsOutage() || c.OutageOver || c.switchedOff() {
		return urgent
	}
	return routine
}

// urgencyOfUpdate is for a target that has an open alarm, about this incident or an earlier one.
func (c *condition) urgencyOfUpdate(last *lastSent) urgency {
	isNewIncident := c.Count != last.Count
	hasChanged := c.Changes != last.Changes
	if !isNewIncident && !hasChanged {
		return notDue
	}

	isWorseOutage := c.Impact.IsOutage() && c.Impact.Rank() > last.Impact.Rank()
	outageHasEnded := last.Impact.IsOutage() && !c.Impact.IsOutage()
	isNewPowerCut := c.switchedOff() && (isNewIncident || !last.switchedOff)
	if isWorseOutage || outageHasEnded || isNewPowerCut {
		return urgent
	}
	return routine
}

func (c *condition) urgencyOfResolution(last *lastSent, now time.Time) urgency {
	isFlapping := len(last.Sent) >= flappingPerHour
	isStable := now.Sub(c.Until).Abs() >= stableAfter
	if isFlapping && !isStable {
		return notDue
	}
	return urgent
}

// firingAgain reports whether a resolved problem has returned but isn't firing yet. A pending
// resolution message would then be false.
func (a *alarmState) firingAgain(k Kind) bool {
	isPresent := func(k Kind) bool { return !a.Conditions[k].firingSince.IsZero() }

	impliedByOutage := k == NotArmed && isPresent(NobodyServes)
	return isPresent(k) || impliedByOutage
}

// forgetOldMessages removes the messages from more than an hour ago, and those from the future: a
// Raspberry Pi has no clock while it is off.
func (last *lastSent) forgetOldMessages(now time.Time) {
	last.Sent = slices.DeleteFunc(last.Sent, func(t time.Time) bool { return now.Sub(t) >= time.Hour || now.Before(t) })
}

// owesClosing reports whether the target has an open alarm about a shared problem that is over.
func (a *alarmState) owesClosing(target string) bool {
	return slices.ContainsFunc(kinds, func(k Kind) bool {
		return k.isShared() && a.Targets[target][k].Open && !a.Conditions[k].Open
	})
}

// omitted returns how many incidents the next message to the target leaves out.
func (a *alarmState) omitted(target string, k Kind) int {
	c, last := a.Conditions[k], a.Targets[target][k]

	// The message itself reports one change of Open, or two if the target ends up in the same state.
	reported := 1
	if c.Open == last.Open {
		reported = countPerIncident
	}
	return max(0, c.Count-last.Count-reported) / countPerIncident
}

// toAskAbout returns the due kinds that other members may also report.
func (a *alarmState) toAskAbout(due map[*target][]Kind) (all []Kind) {
	for to, dueKinds := range due {
		for _, k := range dueKinds {
			isAnnounced := a.Targets[to.name][k].Open
			if k.isShared() && !isAnnounced && !slices.Contains(all, k) {
				all = append(all, k)
			}
		}
	}
	return all
}
