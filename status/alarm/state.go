package alarm

import (
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
)

const (
	// clearAfter is the longest time that a problem must be absent before it counts as resolved. It
	// keeps a flapping problem from sending a message each time.
	clearAfter = time.Minute
	// perHour limits the messages of one kind to one target, except for those that announce an outage
	// or a power cut, or end what was announced. failoversPerHour allows for an evening of drills.
	perHour, failoversPerHour = 4, 12
	// After flappingPerHour messages, a recovery must last stableAfter before it is sent.
	flappingPerHour, stableAfter = 12, 3 * time.Minute
	// staleAfter is the age at which a failover is no longer reported, for example when alarms are
	// re-enabled after months.
	staleAfter = 24 * time.Hour
)

// alarmState is the state of a member's alarms, and what it has sent. It has no clock and does no
// I/O.
type alarmState struct {
	// Cluster is the ID of the cluster that the rest is about.
	Cluster string `json:"cluster"`
	// Began is when this member first had alarms. Earlier events aren't reported.
	Began time.Time `json:"began"`
	// Repaired is the time of the last repair that Conditions covers.
	Repaired time.Time `json:"repaired,omitzero"`
	// Conditions has an entry for each kind. Targets records what each target was last sent.
	Conditions map[Kind]*condition           `json:"matters"`
	Targets    map[string]map[Kind]*lastSent `json:"targets"`
	// Failures has the last failure of each target that is failing.
	Failures map[string]Failure `json:"failures,omitempty"`

	// started is when this process started checking.
	started time.Time
}

// condition is the state of one kind of alarm.
type condition struct {
	// Open means that the problem has lasted long enough to fire.
	Open bool `json:"open,omitempty"`
	// From and Until are the times of the current or last incident. Until is zero while it is open.
	From  time.Time `json:"from,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Count increases whenever Open changes.
	Count int `json:"count,omitempty"`
	// Facts are the latest ones from while the problem existed.
	Facts Facts `json:"facts,omitzero"`
	// Fired has, by key, when each condition began to fire, until it is observed to be OK. Impact is the
	// worst of those that fire. Older releases store neither.
	Fired  map[string]time.Time `json:"fired,omitempty"`
	Impact health.Impact        `json:"impact,omitempty"`
	// Cases has the last health.Condition.Cases of those in Fired that have any.
	Cases map[string][]string `json:"cases,omitempty"`
	// OutageOver means that the incident included an outage, and that only lesser problems are left.
	OutageOver bool `json:"outageOver,omitempty"`
	// Changes counts the changes within the incident that are worth another message.
	Changes int `json:"changes,omitempty"`
	// Epoch is the cluster's epoch at the start of the incident, or after the last failover.
	Epoch uint64 `json:"epoch,omitempty"`
	// Elsewhere means that another member reports this incident, or that it needs no report.
	Elsewhere bool `json:"elsewhere,omitempty"`
	// Cut means that no other member was reachable, so the datastore's availability is unknown.
	Cut bool `json:"cut,omitempty"`

	// failing means that the last check saw the problem. An open one may also be unknown.
	failing bool
	// firingSince and clearSince are when the problem appeared and disappeared; zero if it hasn't.
	// Short gaps in the problem move firingSince forward.
	firingSince, clearSince time.Time
	// firstFailed is when the problem really appeared. It is valid while firingSince is.
	firstFailed time.Time
	// waiting is when this member started waiting for another one to send.
	waiting time.Time
	// missed means that the incident predates this process, so others have had time to report it.
	missed bool
}

// lastSent is what a target was last sent about one kind.
type lastSent struct {
	// Open is what the last message said, and Count and From are the condition's at that time.
	Open  bool      `json:"open,omitempty"`
	Count int       `json:"count,omitempty"`
	From  time.Time `json:"from,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Impact and Changes are the condition's too.
	Impact  health.Impact `json:"impact,omitempty"`
	Changes int           `json:"changes,omitempty"`
	// Announced is the At of its announcement, while it is open.
	Announced time.Time `json:"announced,omitzero"`
	// Sent are the times of the messages within the last hour.
	Sent []time.Time `json:"sent,omitempty"`

	// switchedOff means that the last message reported a power cut.
	switchedOff bool
}

func (c *condition) switchedOff() bool {
	return slices.Contains(c.Facts.Codes, health.ServerSwitchedOff)
}

// prepare creates missing entries. New targets get no messages about past incidents. The state is
// reset if the machine has joined another cluster.
func (a *alarmState) prepare(cluster string, targets []string, now time.Time) {
	if a.Conditions == nil || a.Cluster != cluster {
		*a = alarmState{Cluster: cluster, Began: now, Conditions: map[Kind]*condition{}}
	}
	a.started = now
	old := a.Targets
	a.Targets = map[string]map[Kind]*lastSent{}
	for _, k := range kinds {
		if a.Conditions[k] == nil {
			a.Conditions[k] = &condition{}
		}
		for _, name := range targets {
			if a.Targets[name] == nil {
				a.Targets[name] = map[Kind]*lastSent{}
			}
			n := old[name][k]
			if shared := old["mail"][k]; n == nil && shared != nil && strings.HasPrefix(name, "mail.") {
				n = new(*shared) // earlier releases have one entry for all recipients
				n.Sent = slices.Clone(n.Sent)
			}
			if n == nil {
				n = &lastSent{Count: a.Conditions[k].Count}
			}
			a.Targets[name][k] = n
		}
	}
}

// significant returns the state without the texts of open incidents. Those contain numbers that
// change with each check, such as free space, and aren't worth writing to an SD card every ten
// seconds.
func (a *alarmState) significant() alarmState {
	e := *a
	e.Conditions = map[Kind]*condition{}
	for k, c := range a.Conditions {
		one := *c
		if one.Open {
			one.Facts = Facts{}
		}
		e.Conditions[k] = &one
	}
	e.Failures = map[string]Failure{}
	for name, f := range a.Failures {
		e.Failures[name] = Failure{Since: f.Since}
	}
	return e
}

// skip stops this member from reporting the incident. Targets that it has already notified still
// get the resolution.
func (a *alarmState) skip(k Kind) {
	c := a.Conditions[k]
	c.Elsewhere = true
	c.waiting = time.Time{}
	for _, all := range a.Targets {
		if n := all[k]; !n.Open {
			n.Count = c.Count
		}
	}
}

// due returns the kinds to send to the target now, in order, and those that the rate limit delays.
func (a *alarmState) due(target string, now time.Time) (soon, later []Kind) {
	for _, k := range kinds {
		c, n := a.Conditions[k], a.Targets[target][k]
		n.forget(now)
		firing := c.Open && c.failing
		began := firing && !n.Open && !c.Elsewhere
		// The target was last told about an earlier incident, or an earlier stage of this one.
		again := firing && n.Open && c.Count != n.Count
		changed := again || firing && n.Open && c.Changes != n.Changes
		outage := c.Impact.IsOutage() && (began || changed && c.Impact.Rank() > n.Impact.Rank())
		outageOver := began && c.OutageOver || changed && n.Impact.IsOutage() && !c.Impact.IsOutage()
		urgent := outage || outageOver || c.switchedOff() && (began || again || changed && !n.switchedOff)
		resolved := !c.Open && !a.firingAgain(k)
		passed := resolved && !n.Open && c.Count >= n.Count+2
		over := resolved && n.Open && (len(n.Sent) < flappingPerHour || now.Sub(c.Until).Abs() >= stableAfter)
		switch {
		case !began && !changed && !urgent && !passed && !over:
		case len(n.Sent) < perHour, k == FailedOver && len(n.Sent) < failoversPerHour, urgent, over:
			soon = append(soon, k)
		default:
			later = append(later, k)
		}
	}
	return soon, later
}

// firingAgain reports whether a resolved problem has returned but isn't firing yet. A pending
// resolution message would then be false. An outage implies that failover isn't armed.
func (a *alarmState) firingAgain(k Kind) bool {
	return !a.Conditions[k].firingSince.IsZero() || k == NotArmed && !a.Conditions[NobodyServes].firingSince.IsZero()
}

// forget removes the messages from more than an hour ago, and those from the future: a Raspberry Pi
// has no clock while it is off.
func (n *lastSent) forget(now time.Time) {
	n.Sent = slices.DeleteFunc(n.Sent, func(t time.Time) bool { return now.Sub(t) >= time.Hour || now.Before(t) })
}

// markSent records that the target received a message about this state of the condition.
func (a *alarmState) markSent(target string, k Kind, c condition, now time.Time) {
	n := a.Targets[target][k]
	n.Open, n.Count, n.From, n.Until, n.Impact, n.Changes = c.Open, c.Count, c.From, c.Until, c.Impact, c.Changes
	n.switchedOff = c.switchedOff()
	n.Sent = append(n.Sent, now)
}

// owesClosing reports whether the target has an open alarm about a shared problem that is over.
func (a *alarmState) owesClosing(target string) bool {
	return slices.ContainsFunc(kinds, func(k Kind) bool {
		return k.isShared() && a.Targets[target][k].Open && !a.Conditions[k].Open
	})
}

// omitted returns how many incidents the next message to the target leaves out.
func (a *alarmState) omitted(target string, k Kind) int {
	c, n := a.Conditions[k], a.Targets[target][k]
	own := 1 // this message's
	if c.Open == n.Open {
		own = 2
	}
	return max(0, c.Count-n.Count-own) / 2
}

// toAskAbout returns the due kinds that other members may also report.
func (a *alarmState) toAskAbout(due map[*target][]Kind) (all []Kind) {
	for x, ks := range due {
		for _, k := range ks {
			if k.isShared() && !a.Targets[x.name][k].Open && !slices.Contains(all, k) {
				all = append(all, k)
			}
		}
	}
	return all
}

// spans returns the last reported incident of each shared kind.
func (a *alarmState) spans() (all []span) {
	for _, k := range kinds {
		s := span{Kind: k}
		for _, sent := range a.Targets {
			if n := sent[k]; n.From.After(s.From) {
				s.From, s.Until, s.Impact = n.From, a.endOf(k, n), n.Impact
			}
		}
		if k.isShared() && !s.From.IsZero() {
			all = append(all, s)
		}
	}
	return all
}

// endOf returns when the incident last reported to the target was resolved; zero if it is still
// open. The target may not know that yet. If another incident has started since, the alarm stands
// for that one.
func (a *alarmState) endOf(k Kind, n *lastSent) time.Time {
	c := a.Conditions[k]
	if !n.Open || n.Count == c.Count {
		return n.Until
	}
	return c.Until
}
