// Package finding collects the results of doctor's checks. Each finding is a health.Condition.
package finding

import (
	"fmt"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Check is the group of checks that a finding belongs to.
const Check health.Field[string] = "check"

// Broken is the impact of what doesn't work, or won't when it is needed. No health report has it.
const Broken health.Impact = "broken"

// Level is how doctor rates a finding. Warn should be improved, although the server works.
type Level int

const (
	OK Level = iota
	Skip
	Warn
	Fail
)

// String returns the level as text for operators.
func (l Level) String() string { return [...]string{"ok", "skip", "warn", "FAIL"}[l] }

// MarshalText returns the level for programs, whose released values don't include skip.
func (l Level) MarshalText() ([]byte, error) {
	return []byte([...]string{"ok", "ok", "warn", "fail"}[l]), nil
}

// LevelOf rates a finding.
func LevelOf(c health.Condition) Level {
	switch {
	case c.Status == health.OK:
		return OK
	case c.Status == health.Unknown && c.Unsupported:
		return Skip
	case c.Impact == Broken || c.Impact.IsOutage():
		return Fail
	}
	return Warn
}

// Lines returns what was found: the summary, and then the details.
func Lines(c health.Condition) []string { return append([]string{c.Summary}, c.Details...) }

// Text returns the Lines as one text.
func Text(c health.Condition) string { return strings.Join(Lines(c), "\n") }

// Report has the findings of all checks, in order.
type Report struct {
	// Node is this node's name, Cluster its cluster's, and Other that of the other data node; "" if
	// not known.
	Node, Cluster, Other string
	Findings             health.Report
}

// Count returns the number of findings with the level.
func (r Report) Count(l Level) int {
	return len(r.Findings.Where(func(c health.Condition) bool { return LevelOf(c) == l }))
}

// Failed reports whether any finding has the level Fail.
func (r Report) Failed() bool { return r.Count(Fail) > 0 }

// Group collects the findings of one group of checks.
type Group struct {
	Check string
	All   health.Report
}

// OK adds a finding that needs no action.
func (g *Group) OK(format string, args ...any) { g.add(health.Pass("", ""), format, args...) }

// Skip adds that something wasn't tested, for a reason that needs no action.
func (g *Group) Skip(format string, args ...any) { g.add(health.NotSupported("", ""), format, args...) }

// Warn adds a warning. do has one step per line.
//
// Under a code of healthcode.ChecksUnit, doctor.Feed may submit it to the health report, where it raises alarms.
func (g *Group) Warn(code health.Code, do, format string, args ...any) {
	g.add(problem(code, health.Failing, health.Attention, do), format, args...)
}

// Fail adds a failure, with the arguments of Warn.
func (g *Group) Fail(code health.Code, do, format string, args ...any) {
	g.add(problem(code, health.Failing, Broken, do), format, args...)
}

// Unsure adds a warning that the check could not be completed. doctor.Feed then submits no pass for that check.
func (g *Group) Unsure(do, format string, args ...any) {
	g.add(problem(healthcode.CheckIncomplete, health.Unknown, health.Attention, do), format, args...)
}

func problem(code health.Code, status health.Status, impact health.Impact, do string) health.Condition {
	return health.Condition{Code: code, Status: status, Impact: impact}.Do(strings.Split(do, "\n")...)
}

func (g *Group) add(c health.Condition, format string, args ...any) {
	lines := strings.Split(fmt.Sprintf(format, args...), "\n")
	c.Summary, c.Details = lines[0], lines[1:]
	g.All = append(g.All, c.With(Check, g.Check))
}
