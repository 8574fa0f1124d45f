package catalog

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// clockSkew is how far the clocks of two histories' writers may differ.
const clockSkew = time.Minute

// AmbiguousError means that the operator must name a history.
type AmbiguousError struct {
	Why        string
	Candidates []Candidate
	// Unreadable lists the folders that can't be read.
	Unreadable []History
}

// Candidate is a history that could be meant.
type Candidate struct {
	History     History
	Description string
}

// Error lists the candidates.
func (e *AmbiguousError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s; choose a history with --history:", e.Why)
	for _, c := range e.Candidates {
		fmt.Fprintf(&b, "\n  %s  %s", c.History, c.Description)
	}
	for _, h := range e.Unreadable {
		fmt.Fprintf(&b, "\n  %s  can't be read: check the folder's permissions", h)
	}
	return b.String()
}

func (c Catalog) ambiguous(why string, candidates []History, m Moment) error {
	err := &AmbiguousError{Why: why, Unreadable: c.Of(Unreadable).folders()}
	for _, h := range candidates {
		last := c.In(h).Where(Entry.isData).Latest()
		text := fmt.Sprintf("data until %s, revision %d", Format(c.DataTime(h, last.Time)), last.Through)
		if !m.Now.IsZero() && last.Time.After(m.Now.Add(clockSkew)) {
			text += " (that date is in the future)"
		}
		if provenance := c.Provenance(h); provenance != "" {
			text += "; " + provenance
		}
		err.Candidates = append(err.Candidates, Candidate{h, text})
	}
	return err
}

// choose returns the history that has the newest data of the moment. Ancestry decides, because it
// doesn't depend on clocks. Dates only decide between histories that aren't known to be related.
func (c Catalog) choose(candidates []History, m Moment) (History, error) {
	origins := c.Of(Origin)
	tips := slices.DeleteFunc(slices.Clone(candidates), func(h History) bool {
		return slices.ContainsFunc(origins, func(o Entry) bool {
			return o.Parent() == h && c.supersedes(o) && slices.ContainsFunc(candidates, o.describes)
		})
	})
	const diverged = "the backup has histories that have diverged"
	if len(tips) == 0 {
		return "", c.ambiguous(diverged, candidates, m)
	}
	var seen []History
	for _, h := range tips {
		ancestors := c.ancestors(h)
		if slices.ContainsFunc(ancestors, func(a History) bool { return slices.Contains(seen, a) }) {
			return "", c.ambiguous(diverged, tips, m)
		}
		seen = append(seen, ancestors...)
	}
	if len(tips) == 1 {
		return tips[0], nil
	}
	return c.chooseByDate(tips, m)
}

// chooseByDate returns the history that was being written at the moment. Normally that is the last to
// begin. But an older one may have continued: after a trial restore, or when both servers were
// forced to serve alone.
func (c Catalog) chooseByDate(candidates []History, m Moment) (History, error) {
	data := c.Where(func(e Entry) bool { return e.isData() && slices.Contains(candidates, e.History) })
	if !m.Now.IsZero() {
		data = data.Until(m.Now.Add(clockSkew))
	}
	dated := data.Histories()
	if len(dated) < len(candidates) {
		return "", c.ambiguous("a history is dated in the future: check this machine's clock", candidates, m)
	}
	end := func(h History) time.Time {
		if last := data.In(h).Newest().Time; m.Time.IsZero() || last.Before(m.Time) {
			return last
		}
		return m.Time
	}
	youngest := dated[len(dated)-1]
	replaced := data.In(youngest).Of(Snapshot).Oldest().Time.Add(clockSkew)
	rivals := slices.DeleteFunc(dated, func(h History) bool {
		return h != youngest && data.In(h).Newest().Time.Before(replaced)
	})
	outlasts := func(h History) bool { return end(rivals[0]).Sub(end(h)) > day }
	if !slices.ContainsFunc(rivals[1:], func(h History) bool { return !outlasts(h) }) {
		return rivals[0], nil
	}
	return "", c.ambiguous("several histories were written at the same time", rivals, m)
}
