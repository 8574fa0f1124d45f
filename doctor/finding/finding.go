// Package finding has the results of doctor's checks, and collects them into a report.
//
// A finding is OK; Warn, which should be improved although the node works; or Fail, which doesn't
// work, or won't when it is needed.
package finding

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/health"
)

// Level is a finding's severity.
type Level int

// The levels; see the package documentation.
const (
	OK Level = iota
	Warn
	Fail
)

// String returns the level as text for operators.
func (l Level) String() string { return [...]string{"ok", "warn", "FAIL"}[l] }

// MarshalText returns the level for programs: ok, warn or fail.
func (l Level) MarshalText() ([]byte, error) { return []byte(strings.ToLower(l.String())), nil }

// Finding is the result of one check.
type Finding struct {
	// Check is the group of checks.
	Check string `json:"check"`
	Level Level  `json:"level"`
	// Found describes the result. It may have several lines.
	Found string `json:"found"`
	// Do is what to do, with one step or command per element; nil if the level is OK.
	Do []string `json:"do,omitempty"`
	// Code is the condition that it makes fail in the health report; "": none.
	Code health.Code `json:"code,omitempty"`
	// Skipped means that nothing was tested, for a reason that needs no action. Its level is OK.
	Skipped bool `json:"skipped,omitempty"`
	// Inconclusive means that the check could not be completed.
	Inconclusive bool `json:"-"`
	// SubmittedBy is the server on which doctor.Feed found it earlier; "" for any other finding.
	SubmittedBy string `json:"-"`
}

// Outcome returns the word for operators: that of the level, or "skip".
func (f Finding) Outcome() string {
	if f.Skipped {
		return "skip"
	}
	return f.Level.String()
}

// Report has the findings of all checks, in order.
type Report struct {
	// Node is this node's name, Cluster its cluster's, and Other that of the other data node; "" if
	// not known.
	Node    string `json:"node"`
	Cluster string `json:"cluster"`
	Other   string `json:"other"`
	// Failed means that there is a finding with the level Fail.
	Failed   bool      `json:"failed"`
	Findings []Finding `json:"findings"`
}

// Add appends findings, except for doctor.Feed's earlier results that this run has found again.
func (r *Report) Add(found []Finding) {
	for _, f := range found {
		foundAgain := func(o Finding) bool { return o.Code == f.Code && o.SubmittedBy == "" }
		if f.SubmittedBy != r.Node || !slices.ContainsFunc(r.Findings, foundAgain) {
			r.Findings = append(r.Findings, f)
		}
	}
}

// Count returns the number of findings with the level, except for those that were skipped.
func (r *Report) Count(l Level) int {
	return r.countWhere(func(f Finding) bool { return f.Level == l && !f.Skipped })
}

// Skipped returns the number of findings that tested nothing.
func (r *Report) Skipped() int { return r.countWhere(func(f Finding) bool { return f.Skipped }) }

func (r *Report) countWhere(matches func(Finding) bool) int {
	n := 0
	for _, f := range r.Findings {
		if matches(f) {
			n++
		}
	}
	return n
}

// Group collects the results of one group of checks.
type Group struct {
	Check string
	All   []Finding
}

// OK adds a finding that needs no action.
func (g *Group) OK(format string, args ...any) { g.Add(OK, "", format, args...) }

// Skip adds that something wasn't tested, and why.
func (g *Group) Skip(format string, args ...any) {
	g.OK(format, args...)
	g.All[len(g.All)-1].Skipped = true
}

// Warn adds a warning. It takes what to do first, with one step per line.
func (g *Group) Warn(do, format string, args ...any) { g.Add(Warn, do, format, args...) }

// Fail adds a failure, with the arguments of Warn.
func (g *Group) Fail(do, format string, args ...any) { g.Add(Fail, do, format, args...) }

// Add adds a finding of any level.
func (g *Group) Add(l Level, do, format string, args ...any) {
	f := Finding{Check: g.Check, Level: l, Found: fmt.Sprintf(format, args...)}
	if do != "" {
		f.Do = strings.Split(do, "\n")
	}
	g.All = append(g.All, f)
}

// Violates gives the last finding a code.
func (g *Group) Violates(code health.Code) { g.All[len(g.All)-1].Code = code }

// Unsure adds a warning that the check could not be completed.
func (g *Group) Unsure(do, format string, args ...any) {
	g.Warn(do, format, args...)
	g.All[len(g.All)-1].Inconclusive = true
}
