// Package overview turns a health report into what people read first: is everything up, what should
// I do, does it survive a failure, and is it backed up. The status page and both status commands
// only render it, so they can't disagree.
//
// It does no I/O and has no clock. All texts are plain text.
package overview

import "time"

// State selects a color and a symbol.
type State string

const (
	// Good: nothing needs to be done.
	Good State = "good"
	// Warn: it works, but is degraded.
	Warn State = "warn"
	// Bad: it doesn't work.
	Bad State = "bad"
	// Unknown: it isn't known on this machine.
	Unknown State = "unknown"
	// Unused: it doesn't apply, or isn't set up.
	Unused State = "unused"
)

// Cell is a short text with its color.
type Cell struct {
	State State  `json:"state"`
	Text  string `json:"text"`
}

// Overview is one cluster as one member sees it.
type Overview struct {
	// State is Good only if the report is healthy.
	State State `json:"state"`
	// Headline is one short sentence.
	Headline string `json:"headline"`
	// Age is how long the cluster has been in this state, as far as the members know; 0: not known.
	Age time.Duration `json:"-"`
	// Causes are the problems, worst first. Notices leave the cluster healthy.
	Causes  []Cause `json:"causes"`
	Notices []Cause `json:"notices"`
	// Plans say what happens to the applications that are down. They follow the causes.
	Plans []Plan `json:"plans"`

	// Running sums up the applications, and Backup the backups. Failover names the primary, and says
	// whether automatic failover is armed.
	Running  Cell `json:"running"`
	Failover Cell `json:"failover"`
	Backup   Cell `json:"backup"`
	// Alarms names the alarm channels.
	Alarms Cell `json:"alarms"`

	// Updates describes the last rolling restart and the update window; without a text, there are none.
	Updates Cell `json:"updates"`

	// IfLost has an outcome for each machine that is up; none while the datastore is unavailable.
	IfLost       []Outcome     `json:"ifLost"`
	Machines     []Machine     `json:"machines"`
	Applications []Application `json:"applications"`

	Details Details `json:"details"`
}

// Cause is a problem with everything that follows from it. No line is in two causes.
type Cause struct {
	State   State  `json:"state"`
	Summary string `json:"summary"`
	// MayObstruct means that it may prolong an outage that it isn't known to cause.
	MayObstruct bool `json:"mayObstruct"`
	// Do has the most useful step first. Fallbacks are last resorts and further diagnosis, for when those
	// don't help.
	Do           []string `json:"do"`
	Fallbacks    []string `json:"fallbacks"`
	Consequences []string `json:"consequences"`
	// Details may have raw errors.
	Details []string `json:"details"`
	// Codes are the keys of its conditions, for the troubleshooting guide.
	Codes []string `json:"codes"`
}

// Plan is about applications that are down, and have the same fate. No step is in two plans or causes.
type Plan struct {
	// State is Warn if they return by themselves, and otherwise Bad.
	State        State    `json:"state"`
	Applications []string `json:"applications"`
	// Fate is a few words, such as "recovering, 40%".
	Fate string `json:"fate"`
	// Do and Fallbacks are as in a Cause.
	Do        []string `json:"do"`
	Fallbacks []string `json:"fallbacks"`
}

// Outcome is what happens if a machine is lost now.
type Outcome struct {
	Machine string `json:"machine"`
	// State is Good if everything recovers automatically, Warn if some applications may not, and Bad
	// for an outage.
	State State  `json:"state"`
	Text  string `json:"text"`
}

// Machine is a member's row. Its texts have at most 14 characters.
type Machine struct {
	Name string `json:"name"`
	// Role is "primary", "standby" or "witness"; "server" if there is no primary.
	Role string `json:"role"`
	// Health covers all of the member's conditions.
	Health    Cell `json:"health"`
	Datastore Cell `json:"datastore"`
	K3s       Cell `json:"k3s"`
	Disk      Cell `json:"disk"`
	Power     Cell `json:"power"`
}

// Application is a workload's row.
type Application struct {
	Name string `json:"name"`
	// Health is Good if it is up, and Bad if it is down.
	Health Cell `json:"health"`
	// On are the machines that run it.
	On []string `json:"on"`
	// IfLost is Good if it recovers automatically from the loss of its server. While it is down, it has its fate.
	IfLost  Cell     `json:"ifLost"`
	Volumes []Volume `json:"volumes"`
	// Why has the reasons for IfLost, while it is up.
	Why []string `json:"why,omitempty"`
}

// Volume is an application's persistent volume.
type Volume struct {
	Name   string `json:"name"`
	Where  string `json:"where"`
	Backup Cell   `json:"backup"`
}
