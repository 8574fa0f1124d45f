package health

import (
	"slices"
	"strings"
)

// Releases before 0.4.0 exchange problems as English. This file is the only place that parses it.

// They look for these phrases too, so the texts that have them must keep them.
const (
	PhraseNotJoined = "it has not joined yet"
	PhraseEnrolAnew = "it must be enrolled anew: " // released
	PhraseDisowned  = "this node has probably been replaced"
	PhraseWait      = "wait: "

	// PhraseNoCarrier follows the interface's name in the problem of a virtual address.
	PhraseNoCarrier = " has no carrier"

	// These tell a rolling restart which warnings about settings it cures.
	PhraseRestartToApply = "the service must be restarted to apply "
	PhraseNotPreloaded   = "isn't preloaded yet"

	PhraseBackupBehind     = "the backup lacks the changes since "
	PhraseBackupDamaged    = "the backup failed its verification"
	PhraseBackupUnverified = "the backup has not been verified since "
	PhraseBackupConfig     = "the configuration is not being backed up: "
	PhraseBackupDump       = "an application database is not being backed up: "
	PhraseBackupOneServer  = "only one server can make backups: "
)

// ReleasedExclusion classifies the health of an unreachable member in an older release's status.
func ReleasedExclusion(health string) Exclusion {
	switch {
	case strings.Contains(health, PhraseDisowned):
		return Disowned
	case strings.Contains(health, PhraseNotJoined):
		return NotJoined
	case strings.Contains(health, PhraseEnrolAnew):
		return Refused
	}
	return ""
}

// ReleasedBackupCode classifies a problem in an older release's backup status.
func ReleasedBackupCode(problem string) Code {
	for code, phrase := range map[Code]string{
		BackupBehind: PhraseBackupBehind, BackupDamaged: PhraseBackupDamaged, BackupUnverified: PhraseBackupUnverified,
		BackupConfigFailing: PhraseBackupConfig, BackupDumpFailing: PhraseBackupDump, BackupOneServer: PhraseBackupOneServer,
	} {
		if strings.HasPrefix(problem, phrase) {
			return code
		}
	}
	return BackupIncomplete
}

// Brief is the part of a report that older releases exchange for their alarms.
type Brief struct {
	Serving bool `json:"serving"`
	Armed   bool `json:"armed"`
	// Stalled means that the primary serves, but its writes don't complete.
	Stalled  bool     `json:"stalled,omitempty"`
	Headline string   `json:"headline,omitempty"`
	Why      []string `json:"why,omitempty"`
	Do       []string `json:"do,omitempty"`
}

// Brief returns nil if the state of the datastore is unknown.
func (r Report) Brief() *Brief {
	c := r.Get(DatastoreUnavailable, "")
	if c.Status == Unknown {
		return nil
	}
	if c.Status == OK {
		c = r.Get(FailoverNotArmed, "")
	}
	return &Brief{Serving: r.Serving(), Armed: r.Armed(), Stalled: r.Get(WritesStalled, "").Fails(),
		Headline: c.Summary, Why: c.Details, Do: c.Remedy}
}

// Report returns the three conditions that a brief covers; none for nil.
func (b *Brief) Report() Report {
	if b == nil {
		return nil
	}
	condition := func(code Code, fails bool) Condition {
		c := Condition{Code: code, Status: OK, Impact: code.Check().Impact, Summary: oneLine(b.Headline)}
		if fails {
			c.Status, c.Details, c.Remedy = Failing, shownLines(b.Why), shownLines(b.Do)
			c.Waiting = !slices.ContainsFunc(b.Do, func(do string) bool { return !strings.HasPrefix(do, PhraseWait) })
		}
		return c
	}
	return Report{
		condition(DatastoreUnavailable, !b.Serving), condition(WritesStalled, b.Stalled),
		condition(FailoverNotArmed, !b.Armed),
	}
}
