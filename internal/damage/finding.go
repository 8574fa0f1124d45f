package damage

import "errors"

// Check names the check that has made a finding. Only the same check can withdraw it. The names are
// stored, and sent to the other node. Releases before 0.5.0 stored none.
type Check string

// These checks can be repeated.
const (
	// TableLoad loads kine's table, and compares it with its digests.
	TableLoad Check = "table_load"
	// TableRows reads every row and value that clients can ask for.
	TableRows Check = "table_rows"
	// TableEnd reads where the table ends.
	TableEnd Check = "table_end"
	// FileScrub reads PostgreSQL's files.
	FileScrub Check = "file_scrub"
)

// These need a complete scrub.
const (
	// Memory: the table differs from the keys in memory. No engine starts after such a finding, so
	// one that runs still has those keys.
	Memory Check = "memory"
	// Remedied: an operator has replaced the data, or accepted its loss.
	Remedied Check = "remedied"
)

// No local read can disprove these.
const (
	LostWAL Check = "lost_wal"
	// ShortExtent: the table ends before a row that has been durable.
	ShortExtent Check = "short_extent"
	// Inherited: the data was copied from a damaged primary.
	Inherited Check = "inherited"
)

// Repeatable reports whether a node can repeat the check in any role, and after a restart.
func (c Check) Repeatable() bool {
	return c == TableLoad || c == TableRows || c == TableEnd || c == FileScrub
}

// Place is where damage is. It means the same on both nodes. Fields that aren't known are empty.
type Place struct {
	Database string `json:"database,omitempty"`
	// File is relative to the data directory. For a relation, it is the first file of its main fork.
	File string `json:"file,omitempty"`
}

// Finding is confirmed damage. The zero Finding is none.
type Finding struct {
	Scope Scope `json:"scope"`
	// What describes it for operators.
	What  string `json:"what"`
	Check Check  `json:"check,omitempty"`
	Place
	// OfKeys: the file belongs to a table that a restore of the keys replaces.
	OfKeys bool `json:"ofKeys,omitempty"`
	// Evidence is what the check needs to repeat itself, in a format of its own.
	Evidence string `json:"evidence,omitempty"`
}

func (f Finding) Error() string { return "the data is damaged: " + f.What }

type internalError struct{ Finding }

func (e internalError) Unwrap() error { return e.Finding }

// IsInternalError reports whether an error's finding rests only on PostgreSQL's internal_error, which a
// failed lookup in a catalog causes too.
func IsInternalError(err error) bool { return errors.As(err, new(internalError)) }

// In returns the finding that an error reports, or the zero Finding.
func In(err error) Finding {
	f, _ := errors.AsType[Finding](err)
	return f
}

// FoundBy names the check in an error's finding, unless that has one. It returns other errors
// unchanged.
func FoundBy(check Check, err error) error {
	f := In(err)
	if f.Scope == None || f.Check != "" {
		return err
	}
	f.Check = check
	if IsInternalError(err) {
		return internalError{f}
	}
	return f
}
