// Package health is the one model of what is wrong with a cluster. The parts of a member observe
// conditions, a Collector turns them into a Report, and every status, page, metric and alarm renders
// that. Failover rules never read it.
//
// It does no I/O, has no clock, and imports only the standard library.
package health

import (
	"fmt"
	"time"
)

// Status is the outcome of a check. Whatever isn't OK or Failing is unknown.
type Status string

const (
	OK      Status = "ok"
	Failing Status = "failing"
	Unknown Status = "unknown"
)

// Impact is what a failing condition means for users.
type Impact string

const (
	// Notice is worth knowing, and leaves the cluster healthy.
	Notice Impact = "notice"
	// Attention needs an operator, although everything works.
	Attention Impact = "attention"
	// NotArmed means that the loss of the primary would be an outage.
	NotArmed         Impact = "not_armed"
	ApplicationsDown Impact = "applications_down"
	// Unavailable means that clients can't use the datastore.
	Unavailable Impact = "unavailable"
)

// Rank orders impacts by severity. One from a later release counts as Attention.
func (i Impact) Rank() int {
	switch i {
	case "":
		return 0
	case Notice:
		return 1
	case NotArmed:
		return 3
	case ApplicationsDown:
		return 4
	case Unavailable:
		return 5
	}
	return 2
}

// IsOutage reports whether users are affected at the moment.
func (i Impact) IsOutage() bool { return i.Rank() >= ApplicationsDown.Rank() }

// Condition is the outcome of one check for one subject. Its JSON goes to other members, which may
// not know the code.
type Condition struct {
	Code Code `json:"code"`
	// Subject is a member's name; "": the cluster.
	Subject string `json:"subject,omitempty"`
	Status  Status `json:"status"`
	// Summary is a short sentence. Details and Remedy have one line for each cause and step.
	Summary string   `json:"summary,omitempty"`
	Details []string `json:"details,omitempty"`
	Remedy  []string `json:"remedy,omitempty"`
	// Applications are those that it keeps down, as namespace/name.
	Applications []string `json:"applications,omitempty"`
	// Updates are those that the Observer has the packages for, as DATABASE/EXTENSION@VERSION.
	Updates []string `json:"updates,omitempty"`
	// Restores are the latest restores of volumes, for closing alarms. PodsPinned has them, in any status.
	Restores []Restore `json:"restores,omitempty"`
	// Recoveries are about the other server's applications. VolumeRecoveryUnready has them, in any status.
	// VolumeRecoveryLapsed has those that it is about.
	// PodsPinned has marks there until it is collected: see AskingForRecovery.
	Recoveries []Recovery `json:"recoveries,omitempty"`
	// Defers has the codes whose alarms wait for the subject's update window. WindowMissed has them.
	Defers []string `json:"defers,omitempty"`
	// Suspends has the codes whose checks the subject doesn't run. PartLeftOut has them.
	Suspends []Code `json:"suspends,omitempty"`
	// Runs has the optional parts that the subject still runs. PartLeftOut has them while it fails.
	Runs []string `json:"runs,omitempty"`
	// CallsFrom is the IP address of a subject that has moved. MemberUnreachable has it.
	CallsFrom string `json:"callsFrom,omitempty"`
	// SiteUnreachable means that a remote witness hears no server, although they may be serving.
	// DatastoreUnavailable has it.
	SiteUnreachable bool `json:"siteUnreachable,omitempty"`
	// NoCarrier means that the link of a virtual address is down on the subject. AddressTrouble has it.
	NoCarrier bool `json:"noCarrier,omitempty"`
	// Waiting means that the remedy is to wait.
	Waiting bool `json:"waiting,omitempty"`
	// At is the time of the evidence, if that is a past event such as a verification; zero: now.
	At time.Time `json:"at,omitzero"`
	// Unsupported means that no member can report it, or that the check isn't installed. The status is
	// then unknown, or a guess.
	Unsupported bool `json:"unsupported,omitempty"`
	// Disabled means that it passes only because its feature is switched off.
	Disabled bool `json:"disabled,omitempty"`

	// The Collector sets the fields below.

	Impact Impact `json:"impact"`
	// Age is how long it has had this status, as far as its Observer knows.
	Age      time.Duration `json:"age,omitempty"`
	Observer string        `json:"observer,omitempty"`
	// ImpliedBy is the failing check that it follows from; "": none.
	ImpliedBy Code `json:"impliedBy,omitempty"`

	// ifStuck replaces the advice to wait, unless progress keeps changing.
	ifStuck, progress string
	// lateStep is added to Remedy once it has applied for lateAfter.
	lateStep  string
	lateAfter time.Duration
	// planEnd has the last steps of an outage's plan; nil if the remedy is no plan.
	planEnd []string
}

// Pass returns a condition that was observed to be fine, or that doesn't apply.
func Pass(code Code, subject string) Condition {
	return Condition{Code: code, Subject: subject, Status: OK}
}

// Fail returns a failing condition with a summary.
func Fail(code Code, subject, format string, args ...any) Condition {
	return Condition{Code: code, Subject: subject, Status: Failing, Summary: fmt.Sprintf(format, args...)}
}

// Unsure returns an unknown condition. A check that returns nothing has the same effect, without a reason.
func Unsure(code Code, subject, summary string) Condition {
	return Condition{Code: code, Subject: subject, Status: Unknown, Summary: summary}
}

// NotSupported returns the condition of a check that can't run here, which is no problem.
func NotSupported(code Code, subject string) Condition {
	return Condition{Code: code, Subject: subject, Status: Unknown, Unsupported: true}
}

// Because adds details, except for empty ones.
func (c Condition) Because(details ...string) Condition {
	c.Details = union(c.Details, details)
	return c
}

// PassIfEmpty turns a failure for which no details were found into a pass.
func (c Condition) PassIfEmpty() Condition {
	if len(c.Details) == 0 {
		return Pass(c.Code, c.Subject)
	}
	return c
}

// Do adds steps for an operator.
func (c Condition) Do(steps ...string) Condition {
	c.Remedy = union(c.Remedy, steps)
	return c
}

// Wait advises waiting. If that takes too long, ifStuck replaces the advice. Work whose progress keeps
// changing gets more time.
func (c Condition) Wait(advice, ifStuck, progress string) Condition {
	c.Remedy, c.Waiting, c.ifStuck, c.progress = []string{advice}, true, ifStuck, progress
	return c
}

// IfLasting adds a last step that would be a false alarm during a restart. It appears once the check has
// returned it for that long without a break.
func (c Condition) IfLasting(after time.Duration, step string) Condition {
	c.lateAfter, c.lateStep = after, step
	return c
}

// Key identifies the condition within a report.
func (c Condition) Key() string {
	if c.Subject == "" {
		return string(c.Code)
	}
	return string(c.Code) + " (" + c.Subject + ")"
}

// Fails reports whether the condition is failing.
func (c Condition) Fails() bool { return c.Status == Failing }

// IsDoubtful reports whether it is unknown, although it should be known, and could be a problem.
func (c Condition) IsDoubtful() bool {
	return c.Status != OK && c.Status != Failing && !c.Unsupported && c.ImpliedBy == "" && c.Impact != Notice
}

// IsDue reports whether it has been failing for longer than its check tolerates.
func (c Condition) IsDue() bool { return c.Fails() && c.Age >= c.Code.Check().Grace }

// NeedsAction reports whether it is failing, and waiting won't help.
func (c Condition) NeedsAction() bool { return c.Fails() && !c.Waiting }

// union returns the distinct lines that aren't empty, in order.
func union(lists ...[]string) (all []string) {
	seen := map[string]bool{"": true}
	for _, list := range lists {
		for _, line := range list {
			if !seen[line] {
				seen[line], all = true, append(all, line)
			}
		}
	}
	return all
}

// Exclusion is why a member that may be running takes no part in the cluster.
type Exclusion string

const (
	// NotJoined: it was replaced, and the new machine hasn't joined.
	NotJoined Exclusion = "not_joined"
	// Disowned: it has a certificate authority that the reporting member lacks, so that one was probably
	// replaced.
	Disowned Exclusion = "disowned"
	// TooOld: it is the other server, and runs a version that the reporting one refuses.
	TooOld Exclusion = "too_old"
	// Refused: one of the two refuses the other.
	Refused Exclusion = "refused"
)
