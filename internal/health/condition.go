// Package health is the one model of what is wrong with a cluster. The parts of a member observe
// conditions, and every status, page, metric and alarm renders the Report that they add up to. Failover
// rules never read it.
//
// It knows no feature: healthcode has the codes, and observed the parameters. status/DESIGN.md follows a
// condition to the screen.
package health

import (
	"encoding/json/jsontext"
	"time"
)

// Code names a check. Codes are released: scripts and alerts depend on them.
type Code string

// A report's own verdict rests on these checks. Package healthcode has the other codes.
const (
	DatastoreUnavailable Code = "datastore_unavailable"
	WritesStalled        Code = "writes_stalled"
	FailoverNotArmed     Code = "failover_not_armed"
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
	// Params is a value from package observed. status/words replaces it with the sentences below, before
	// the condition leaves the process.
	Params any `json:"-"`

	// Summary is a short sentence. Details and Remedy have one line for each cause and step.
	Summary string   `json:"summary,omitempty"`
	Details []string `json:"details,omitempty"`
	Remedy  []string `json:"remedy,omitempty"`
	// Effect is the summary without its capital keyword and its root cause; "" if it has neither.
	Effect string `json:"effect,omitempty"`
	// Fallbacks are the lines of Remedy that matter only if the others don't help, such as last resorts.
	Fallbacks []string `json:"fallbacks,omitempty"`
	// Applications are those that it keeps down, as namespace/name.
	Applications []string `json:"applications,omitempty"`
	// Waiting means that the remedy is to wait.
	Waiting bool `json:"waiting,omitempty"`
	// At is the time of the evidence, if that is a past event such as a verification; zero: now.
	At time.Time `json:"at,omitzero"`
	// Unsupported means that no member can report it, or that the check isn't installed. The status is
	// then unknown, or a guess.
	Unsupported bool `json:"unsupported,omitempty"`
	// Disabled means that it passes only because its feature is switched off.
	Disabled bool `json:"disabled,omitempty"`

	// Fields has the values of each Field, by name. Use Get and With.
	Fields map[string]jsontext.Value `json:",embed"`
	// Escalation is for the observer's own collector.
	Escalation Escalation `json:"-"`

	// The collector sets the fields below.

	Impact Impact `json:"impact"`
	// Age is how long it has had this status, as far as its Observer knows.
	Age      time.Duration `json:"age,omitempty"`
	Observer string        `json:"observer,omitempty"`
	// ImpliedBy is the failing check that it follows from; "": none.
	ImpliedBy Code `json:"impliedBy,omitempty"`
}

// Escalation says how a condition's remedy changes if it lasts.
type Escalation struct {
	// IfStuck replaces the advice to wait, unless Progress keeps changing.
	IfStuck, Progress string
	// LateStep is added as a fallback once it has applied for LateAfter.
	LateStep  string
	LateAfter time.Duration
	// IsPlan means that the remedy begins an outage's plan, which ends with LastResort, if there is one.
	IsPlan     bool
	LastResort string
}

// Pass returns a condition that was observed to be fine, or that doesn't apply.
func Pass(code Code, subject string) Condition {
	return Condition{Code: code, Subject: subject, Status: OK}
}

// Fail returns a failing condition. params is a value from package observed.
func Fail(code Code, subject string, params any) Condition {
	return Condition{Code: code, Subject: subject, Status: Failing, Params: params}
}

// FailIf returns Fail if fails is true, and otherwise Pass.
func FailIf(fails bool, code Code, subject string, params any) Condition {
	if fails {
		return Fail(code, subject, params)
	}
	return Pass(code, subject)
}

// Unsure returns an unknown condition, with the reason in params. A check that returns nothing has the same
// effect, without a reason.
func Unsure(code Code, subject string, params any) Condition {
	return Condition{Code: code, Subject: subject, Status: Unknown, Params: params}
}

// NotSupported returns the condition of a check that can't run here, which is no problem.
func NotSupported(code Code, subject string) Condition {
	return Condition{Code: code, Subject: subject, Status: Unknown, Unsupported: true}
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

// NeedsAction reports whether it is failing, and waiting won't help.
func (c Condition) NeedsAction() bool { return c.Fails() && !c.Waiting }
