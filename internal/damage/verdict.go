package damage

import (
	"cmp"
	"slices"
)

// maxFindings limits those of each scope, since a verdict is part of each message between the data
// nodes. It is enough for a disk that fails all reads of twenty databases.
const maxFindings = 64

// Verdict has the findings that stand against a copy of the data, the worst one first. Its methods
// never change it, so copies may share it.
type Verdict []Finding

// Worst returns the zero Finding if there is none.
func (v Verdict) Worst() Finding {
	if len(v) == 0 {
		return Finding{}
	}
	return v[0]
}

// Scope is that of the worst finding.
func (v Verdict) Scope() Scope { return v.Worst().Scope }

// With adds the findings that are new. Those beyond the limit become one finding without a check,
// so that dropping their evidence withdraws nothing.
func (v Verdict) With(found ...Finding) Verdict {
	for _, f := range found {
		if f.Scope == None || v.includes(f) {
			continue
		}
		sameScope := v.Where(func(known Finding) bool { return known.Scope == f.Scope })
		if len(sameScope) >= maxFindings {
			f = Finding{Scope: f.Scope, What: f.What}
		}
		if !v.includes(f) {
			v = append(slices.Clone(v), f)
			slices.SortStableFunc(v, func(a, b Finding) int { return cmp.Compare(b.Scope, a.Scope) })
		}
	}
	return v
}

// includes ignores the description, which may differ from one read to the next.
func (v Verdict) includes(f Finding) bool {
	return slices.ContainsFunc(v, func(known Finding) bool {
		known.What = f.What
		return known == f
	})
}

// Where returns the findings that match.
func (v Verdict) Where(match func(Finding) bool) (matching Verdict) {
	for _, f := range v {
		if match(f) {
			matching = append(matching, f)
		}
	}
	return matching
}

// Of returns the findings of some checks.
func (v Verdict) Of(checks ...Check) Verdict {
	return v.Where(func(f Finding) bool { return slices.Contains(checks, f.Check) })
}

// Without returns the other findings.
func (v Verdict) Without(gone ...Finding) Verdict {
	return v.Where(func(f Finding) bool { return !Verdict(gone).includes(f) })
}

// Affects reports whether an application's database may be damaged.
func (v Verdict) Affects(database string) bool {
	return slices.ContainsFunc(v, func(f Finding) bool {
		return f.Scope > Applications || f.Scope == Applications && (f.Database == database || f.Database == "")
	})
}

// MayOutdo reports whether a copy with this verdict may have an application's data that is damaged
// in the other copy.
func (v Verdict) MayOutdo(other Verdict) bool {
	return slices.ContainsFunc(other, func(there Finding) bool {
		same := func(here Finding) bool { return here.Scope == Applications && here.Place == there.Place }
		return there.Scope == Applications && !slices.ContainsFunc(v, same)
	})
}
