package doctor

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
	// inconclusive means that the check could not be completed.
	inconclusive bool
	// submittedBy is the server on which Feed found it earlier; "" for any other finding.
	submittedBy string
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

// add appends findings, except for Feed's earlier results that this run has found again.
func (r *Report) add(found []Finding) {
	for _, f := range found {
		foundAgain := func(o Finding) bool { return o.Code == f.Code && o.submittedBy == "" }
		if f.submittedBy != r.Node || !slices.ContainsFunc(r.Findings, foundAgain) {
			r.Findings = append(r.Findings, f)
		}
	}
}

// Count returns the number of findings with the level.
func (r *Report) Count(l Level) int {
	n := 0
	for _, f := range r.Findings {
		if f.Level == l {
			n++
		}
	}
	return n
}

// findings collects the results of one group of checks.
type findings struct {
	check string
	all   []Finding
}

func (n *findings) ok(format string, args ...any) { n.add(OK, "", format, args...) }

// warn and fail take what to do first, with one step per line.
func (n *findings) warn(do, format string, args ...any) { n.add(Warn, do, format, args...) }
func (n *findings) fail(do, format string, args ...any) { n.add(Fail, do, format, args...) }

func (n *findings) add(l Level, do, format string, args ...any) {
	f := Finding{Check: n.check, Level: l, Found: fmt.Sprintf(format, args...)}
	if do != "" {
		f.Do = strings.Split(do, "\n")
	}
	n.all = append(n.all, f)
}

// violates gives the last finding a code.
func (n *findings) violates(code health.Code) { n.all[len(n.all)-1].Code = code }

// unsure adds a warning that the check could not be completed.
func (n *findings) unsure(do, format string, args ...any) {
	n.warn(do, format, args...)
	n.all[len(n.all)-1].inconclusive = true
}
