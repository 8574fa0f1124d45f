package scrub

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/damage"
)

// MaxPlaces limits the damaged places that are reported in one database. One that has so many may
// have more.
const MaxPlaces = 3

// The evidence of a finding is a tablefiles.Evidence, or one of these. It is stored.
const (
	// byServer means that pg_control or the list of databases can't be read.
	byServer = "server"
	// byCatalog, followed by a database's OID: its relations can't be listed.
	byCatalog = "catalog "
	// byCatalogQuery, followed by a database's OID: its catalogs contradict each other.
	byCatalogQuery = byQuery + " "
	// byDirectory, followed by a database's OID: its files can't be listed.
	byDirectory = "directory "
	// byRead means that a file without pages can't be read.
	byRead = "read"
	// byHistory, followed by a timeline: its history file is missing or malformed.
	byHistory = "history "
	// byStatuses means that the commit log lacks a page, or has a status that no ended transaction can
	// have.
	byStatuses = "statuses"
	// byCommit, followed by a transaction: it has committed, but the commit log doesn't say so.
	byCommit = "commit "
	// byOutcome, followed by a transaction: it has committed or aborted, but the commit log says neither.
	byOutcome = "outcome "
	// byQuery means that SQL has found damage in one of our own tables, or in its indexes.
	byQuery = "query"
	// byPrimaryQuery is byQuery on a primary. A standby can't repeat it, because it ignores the marks of
	// dead index entries.
	byPrimaryQuery = byQuery + "_primary"
)

// results collects a Report.
type results struct {
	// known has the findings of earlier scrubs, and passed those of them whose check has now passed.
	known, passed damage.Verdict
	// found has this scrub's findings.
	found damage.Verdict
	// ownErr and othersErr become the Report's OwnErr and OthersErr.
	ownErr, othersErr error
}

// note records the result of the check that a finding would name. Its What names the part that was
// checked, and err is a damage.Finding if that is damaged.
func (r *results) note(check damage.Finding, err error) {
	found := damage.In(err)
	switch {
	case err == nil:
		r.withdraw(func(f damage.Finding) bool { return f.File == check.File && f.Evidence == check.Evidence })
	case found.Scope != damage.None:
		check.Check = damage.FileScrub
		check.What += ": " + found.What
		r.found = append(r.found, check)
	default:
		r.unverified(check.Scope, fmt.Errorf("%s: %w", check.What, err))
	}
}

// unverified records why a check has no result. It keeps the first error, but prefers one that has
// a remedy.
func (r *results) unverified(scope damage.Scope, err error) {
	kept := &r.othersErr
	if scope >= damage.Files {
		kept = &r.ownErr
	}

	moreHelpful := hasRemedy(err) && !hasRemedy(*kept)
	if *kept == nil || moreHelpful {
		*kept = err
	}
}

func hasRemedy(err error) bool { return errors.As(err, new(damage.Unverifiable)) }

// withdraw marks the known findings that match as passed.
func (r *results) withdraw(match func(damage.Finding) bool) {
	r.passed = append(r.passed, r.known.Without(r.passed...).Where(match)...)
}

func (r *results) knownIn(file string) damage.Verdict {
	return r.known.Where(func(f damage.Finding) bool { return f.File == file })
}

// standing returns the new findings, and the known ones that haven't passed.
func (r *results) standing() damage.Verdict { return append(r.known.Without(r.passed...), r.found...) }

func (r *results) report() damage.Report {
	report := damage.Report{Withdrawn: r.passed.Without(r.found...), OwnErr: r.ownErr, OthersErr: r.othersErr}
	standing := r.known.Without(report.Withdrawn...)

	for _, f := range r.found {
		// Damage that grows must not fill the verdict, so it is reported as the earlier finding.
		same := standing.Where(func(earlier damage.Finding) bool { return alike(earlier, f) })
		if len(same) > 0 {
			report.Found = report.Found.With(same[0])
		} else if fits(standing, f.Place) {
			standing = append(standing, f)
			report.Found = report.Found.With(f)
		}
	}
	return report
}

// alike reports whether two findings have the same kind of evidence in the same place.
func alike(a, b damage.Finding) bool {
	kindA, _, _ := strings.Cut(a.Evidence, " ")
	kindB, _, _ := strings.Cut(b.Evidence, " ")
	return a.Place == b.Place && kindA == kindB
}

// fits reports whether a finding at a place stays within MaxPlaces.
func fits(v damage.Verdict, place damage.Place) bool {
	var others []damage.Place
	for _, f := range v {
		if f.Database == place.Database && f.Place != place && !slices.Contains(others, f.Place) {
			others = append(others, f.Place)
		}
	}
	return len(others) < MaxPlaces
}
