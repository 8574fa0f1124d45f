package damage

import (
	"cmp"
	"slices"
)

// Coverage is what a scrub reads.
type Coverage int

const (
	Everything Coverage = iota
	// OwnDatabases leaves out templates and applications' databases, so their size doesn't matter.
	OwnDatabases
	// OtherDatabases is the rest.
	OtherDatabases
	// KnownFindings only repeats the checks behind Request.Known.
	KnownFindings
)

// Request asks for a scrub of PostgreSQL's files.
type Request struct {
	Covers Coverage
	Pace   Pace
	// Progress may be nil.
	Progress Progress
	// Known are the findings of earlier scrubs that still stand.
	Known Verdict
}

// Report is the result of a scrub. The zero Report says that all it covers is intact.
type Report struct {
	// Found may repeat known findings.
	Found Verdict
	// Withdrawn are the known findings whose own check has passed, or whose data no longer exists.
	Withdrawn Verdict
	// OwnErr is why a part of our own databases or of the shared files isn't verified. OthersErr is
	// the same for templates and applications' databases.
	OwnErr, OthersErr error
}

// And combines the reports about two parts of the data.
func (r Report) And(other Report) Report {
	return Report{
		Found:     r.Found.With(other.Found...),
		Withdrawn: slices.Concat(r.Withdrawn, other.Withdrawn),
		OwnErr:    cmp.Or(r.OwnErr, other.OwnErr),
		OthersErr: cmp.Or(r.OthersErr, other.OthersErr),
	}
}

// Unverifiable is the error of a check that fails until an operator acts, as with a missing locale.
// It says nothing about the stored data.
type Unverifiable struct {
	Cause error
	// Remedy is what to do on this server, such as "install the locale de_DE.UTF-8".
	Remedy string
}

func (u Unverifiable) Error() string { return u.Cause.Error() }
func (u Unverifiable) Unwrap() error { return u.Cause }
