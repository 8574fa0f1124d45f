package catalog

import (
	"cmp"
	"slices"
)

// The methods in this file are for the entries of one history. Changes may overlap each other and
// snapshots: both nodes may have uploaded them, and merged objects may still have their parts.

// Snapshots returns the snapshots, the highest revision first.
func (c Catalog) Snapshots() Catalog {
	return slices.SortedFunc(slices.Values(c.Of(Snapshot)), func(a, b Entry) int { return byRevision(b, a) })
}

// Following returns the fewest objects that contain all changes after a revision, as far as there
// is no gap.
func (c Catalog) Following(revision int64) (chain Catalog) {
	rest := slices.SortedFunc(slices.Values(c.Of(Changes)), func(a, b Entry) int { return cmp.Compare(a.After, b.After) })
	for {
		next := Entry{Through: revision}
		for ; len(rest) > 0 && rest[0].After <= revision; rest = rest[1:] {
			if rest[0].Through > next.Through {
				next = rest[0]
			}
		}
		if next.Through == revision {
			return chain
		}
		chain, revision = append(chain, next), next.Through
	}
}

// Chain returns the newest snapshot and the changes that follow it; nil without a snapshot.
func (c Catalog) Chain() Catalog {
	snapshots := c.Snapshots()
	if len(snapshots) == 0 {
		return nil
	}
	return append(snapshots[:1], c.Following(snapshots[0].Through)...)
}

// Last returns the last entry; the zero Entry if there is none.
func (c Catalog) Last() Entry {
	if len(c) == 0 {
		return Entry{}
	}
	return c[len(c)-1]
}

// Orphan returns the first changes after the end of a chain, if no snapshot leads to them. Then the
// object before them is missing.
func (c Catalog) Orphan(end int64) (Entry, bool) {
	later := c.Where(func(e Entry) bool { return e.Kind == Changes && e.After > end })
	if len(later) == 0 {
		return Entry{}, false
	}
	first := slices.MinFunc(later, func(a, b Entry) int { return cmp.Compare(a.After, b.After) })
	return first, !slices.ContainsFunc(c, func(e Entry) bool {
		return e.Kind == Snapshot && e.Through > end && e.Through <= first.Through
	})
}

// Headless returns the first entry of each history whose snapshot is missing. Unlike the other methods
// here, it takes several histories.
func (c Catalog) Headless() (first Catalog) {
	for _, h := range c.folders() {
		own := c.In(h)
		oldest := own.Snapshots().Last()
		before := own.Where(func(e Entry) bool {
			return e.Kind == Changes && (oldest.Kind == "" || e.Through <= oldest.Through) ||
				e.Kind == Verified && oldest.Kind == ""
		})
		if len(before) > 0 {
			first = append(first, slices.MinFunc(before, byRevision))
		}
	}
	return first
}

// Span is a period of which every moment can be restored.
type Span struct{ First, Last Entry }

// Spans returns all periods, the oldest first.
func (c Catalog) Spans() (all []Span) {
	for _, s := range slices.Backward(c.Snapshots()) {
		if n := len(all) - 1; n >= 0 && s.Through <= all[n].Last.Through {
			all[n].Last = slices.MaxFunc([]Entry{all[n].Last, s}, byRevision)
			continue
		}
		all = append(all, Span{s, append(Catalog{s}, c.Following(s.Through)...).Last()})
	}
	return all
}
