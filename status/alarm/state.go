package alarm

import (
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

const (
	// clearAfter is the longest time that a problem must be absent before it counts as resolved. It
	// keeps a flapping problem from sending a message each time.
	clearAfter = time.Minute
	// staleAfter is the age at which a failover is no longer reported, for example when alarms are
	// re-enabled after months.
	staleAfter = 24 * time.Hour
)

// alarmState is the state of a member's alarms, and what it has sent. It has no clock and does no I/O.
// observe updates Conditions from a health report, due compares them with Targets to find the messages
// to send, and markSent updates Targets. The exported fields are stored across restarts.
type alarmState struct {
	// Cluster is the ID of the cluster that the rest is about.
	Cluster string `json:"cluster"`
	// Began is when this member first had alarms. Earlier events aren't reported.
	Began time.Time `json:"began"`
	// Repaired is the time of the last repair that Conditions covers.
	Repaired time.Time `json:"repaired,omitzero"`
	// Conditions has an entry for each kind.
	Conditions map[Kind]*condition `json:"matters"`
	// Targets has what each target was last sent, by the target's name and the kind.
	Targets map[string]map[Kind]*lastSent `json:"targets"`
	// Failures has the last failure of each target that is failing.
	Failures map[string]Failure `json:"failures,omitempty"`

	// started is when this process started checking.
	started time.Time
}

// condition is the state of one kind of alarm. An incident opens once a problem has lasted long enough
// to fire, and closes once the problem is observed to be over.
type condition struct {
	// Open is true during an incident.
	Open bool `json:"open,omitempty"`
	// From and Until are the times of the current or last incident. Until is zero while it is open.
	From  time.Time `json:"from,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Count increases whenever Open changes, so a whole incident adds countPerIncident.
	Count int `json:"count,omitempty"`
	// Facts describe the problem, as of the last check that saw it.
	Facts Facts `json:"facts,omitzero"`
	// Fired has the time at which each health condition began to fire, by its key. An entry stays until
	// that condition is observed to be OK. Files of early releases lack Fired and Impact.
	Fired map[string]time.Time `json:"fired,omitempty"`
	// Impact is the worst impact among the health conditions that fire.
	Impact health.Impact `json:"impact,omitempty"`
	// Cases has the last health.Condition.Cases of the entries in Fired that have any.
	Cases map[string][]string `json:"cases,omitempty"`
	// OutageOver is true if the incident included an outage, and only lesser problems are left.
	OutageOver bool `json:"outageOver,omitempty"`
	// Changes counts the changes within the incident that are worth another message.
	Changes int `json:"changes,omitempty"`
	// Epoch is the cluster's epoch at the start of the incident, or after the last failover.
	Epoch uint64 `json:"epoch,omitempty"`
	// Skipped is true if another member reports this incident, or if it needs no report.
	Skipped bool `json:"elsewhere,omitempty"`
	// CutOff is true if no other member was reachable, so the datastore's availability is unknown.
	CutOff bool `json:"cut,omitempty"`

	// failing is true if the last check saw the problem. An incident also stays open while a check's
	// result is unknown.
	failing bool
	// firingSince is when the delay before an incident began; zero without a problem. Short gaps in the
	// problem move it forward.
	firingSince time.Time
	// firstFailed is when the problem appeared, regardless of gaps. It is valid while firingSince is.
	firstFailed time.Time
	// clearSince is when the problem disappeared; zero if it hasn't.
	clearSince time.Time
	// waitingSince is when this member started waiting for another one to send.
	waitingSince time.Time
	// predatesStart is true if the incident is older than this process, so others may have reported it.
	predatesStart bool
}

// countPerIncident is what an incident adds to condition.Count, by opening and closing.
const countPerIncident = 2

func (c *condition) switchedOff() bool {
	return slices.Contains(c.Facts.Codes, healthcode.ServerSwitchedOff)
}

// lastSent is what a target was last sent about one kind.
type lastSent struct {
	// These fields are copies of the condition's, from the time of the last message.
	Open    bool          `json:"open,omitempty"`
	Count   int           `json:"count,omitempty"`
	From    time.Time     `json:"from,omitzero"`
	Until   time.Time     `json:"until,omitzero"`
	Impact  health.Impact `json:"impact,omitempty"`
	Changes int           `json:"changes,omitempty"`

	// Announced identifies the open alarm's entry in the journal; see announcement.At.
	Announced time.Time `json:"announced,omitzero"`
	// Sent has the times of the messages within the last hour, for the rate limit.
	Sent []time.Time `json:"sent,omitempty"`

	// switchedOff is true if the last message reported a power cut.
	switchedOff bool
}

// prepare gives a loaded state an entry for each kind and target. It resets the state if the machine
// has joined another cluster.
func (a *alarmState) prepare(cluster string, targets []string, now time.Time) {
	if a.Conditions == nil || a.Cluster != cluster {
		*a = alarmState{Cluster: cluster, Began: now, Conditions: map[Kind]*condition{}}
	}
	a.started = now

	for _, k := range kinds {
		if a.Conditions[k] == nil {
			a.Conditions[k] = &condition{}
		}
	}

	configured := map[string]map[Kind]*lastSent{}
	for _, target := range targets {
		configured[target] = map[Kind]*lastSent{}
		for _, k := range kinds {
			configured[target][k] = a.storedOrNew(target, k)
		}
	}
	a.Targets = configured
}

// storedOrNew returns what a target was last sent. A new target gets no messages about past incidents.
func (a *alarmState) storedOrNew(target string, k Kind) *lastSent {
	if stored := a.Targets[target][k]; stored != nil {
		return stored
	}

	// Files of early releases have one entry for all mail recipients.
	shared := a.Targets["mail"][k]
	if shared != nil && strings.HasPrefix(target, "mail.") {
		own := *shared
		own.Sent = slices.Clone(shared.Sent)
		return &own
	}
	return &lastSent{Count: a.Conditions[k].Count}
}

// significant returns the state without the texts of open incidents and of failures. Those contain
// numbers that change with each check, such as free space, and aren't worth writing to an SD card
// every ten seconds.
func (a *alarmState) significant() alarmState {
	reduced := *a

	reduced.Conditions = map[Kind]*condition{}
	for k, c := range a.Conditions {
		copied := *c
		if copied.Open {
			copied.Facts = Facts{}
		}
		reduced.Conditions[k] = &copied
	}

	reduced.Failures = map[string]Failure{}
	for target, failure := range a.Failures {
		reduced.Failures[target] = Failure{Since: failure.Since}
	}
	return reduced
}

// skip stops this member from reporting the incident. Targets that it has already notified still
// get the resolution.
func (a *alarmState) skip(k Kind) {
	c := a.Conditions[k]
	c.Skipped = true
	c.waitingSince = time.Time{}

	for _, byKind := range a.Targets {
		if last := byKind[k]; !last.Open {
			last.Count = c.Count
		}
	}
}

// markSent records that the target received a message about this state of the condition.
func (a *alarmState) markSent(target string, k Kind, c condition, now time.Time) {
	last := a.Targets[target][k]
	*last = lastSent{
		Open: c.Open, Count: c.Count, From: c.From, Until: c.Until, Impact: c.Impact, Changes: c.Changes,
		Announced: last.Announced, Sent: append(last.Sent, now), switchedOff: c.switchedOff(),
	}
}

// spans returns the last reported incident of each shared kind, for the other members.
func (a *alarmState) spans() (all []span) {
	for _, k := range kinds {
		newest := span{Kind: k}
		for _, byKind := range a.Targets {
			if last := byKind[k]; last.From.After(newest.From) {
				newest = span{Kind: k, From: last.From, Until: last.resolvedAt(a.Conditions[k]), Impact: last.Impact}
			}
		}

		if k.isShared() && !newest.From.IsZero() {
			all = append(all, newest)
		}
	}
	return all
}

// resolvedAt returns when the reported incident was resolved, which the target may not know yet; zero
// if it is still open. If another incident has started since, the alarm stands for that one.
func (last *lastSent) resolvedAt(c *condition) time.Time {
	isOutdated := last.Open && last.Count != c.Count
	if isOutdated {
		return c.Until
	}
	return last.Until
}
