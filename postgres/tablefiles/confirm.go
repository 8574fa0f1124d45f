package tablefiles

import "slices"

// maxSuspects limits a Result to about 1 MB, however many pages are damaged.
const maxSuspects = 1 << 14

// suspect is a page at which a reading has found a fault.
type suspect struct {
	file  string
	kind  Kind
	block uint32
}

func (r *Result) addSuspect(f Fault) {
	if r.suspects == nil {
		r.suspects = map[suspect]bool{}
	}

	firstInRelation := !hasFaultIn(r.Faults, f.File)
	if firstInRelation || len(r.suspects) < maxSuspects {
		r.suspects[suspect{file: f.File, kind: f.Kind, block: f.Block}] = true
	}
}

// Confirm compares a reading that has faults with a later reading of the same table. It returns the
// faults that are damage, and those on which the readings disagree.
//
// A comparison between pages must fail at the same page both times. Otherwise a race with
// PostgreSQL's writes, which hits another page each time, would confirm itself. An I/O or checksum
// error needs no such match, because a failing disk may return it anywhere. It is dropped if the
// second reading passes.
func Confirm(first, second Result) (confirmed, inconclusive []Fault) {
	for _, f := range second.Faults {
		if f.isReadError() || first.supports(second, f.File) {
			confirmed = append(confirmed, f)
		} else {
			inconclusive = append(inconclusive, f)
		}
	}

	for _, f := range first.Faults {
		if !f.isReadError() && !hasFaultIn(second.Faults, f.File) {
			inconclusive = append(inconclusive, f)
		}
	}
	return confirmed, inconclusive
}

// supports reports whether r backs up the fault that a later reading has found in a relation.
func (r Result) supports(later Result, file string) bool {
	i := slices.IndexFunc(r.Faults, func(f Fault) bool { return f.File == file })
	if i < 0 {
		return false
	}
	if r.Faults[i].isReadError() {
		return true
	}

	// Any common page counts. In a busy table, each reading skips other pages as too recent, so the
	// same damage may show first at different ones.
	for page := range r.suspects {
		if page.file == file && later.suspects[page] {
			return true
		}
	}
	return false
}

// isReadError reports whether a file or a page is faulty by itself, without a comparison with
// another.
func (f Fault) isReadError() bool { return f.Kind == Unreadable || f.Kind == Invalid }

func hasFaultIn(faults []Fault, file string) bool {
	return slices.ContainsFunc(faults, func(f Fault) bool { return f.File == file })
}
