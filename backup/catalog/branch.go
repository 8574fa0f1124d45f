package catalog

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// A branch is a history that the backup begins by itself, while the table keeps its lineage ID. Its
// ID is the parent's plus branchStep, so both nodes choose the same one, and find it after a restart.
const branchStep = 1 << 48

const (
	// Diverged means that the live data lacks writes of the parent, which is then abandoned.
	Diverged Cause = "diverged"
	// Gap means that the live data could not be compared with the parent's end.
	Gap Cause = "gap"
)

func (h History) lineage() int64 {
	_, text, _ := strings.Cut(string(h), "-")
	id, _ := strconv.ParseUint(text, 16, 64) // only the empty history has none
	return int64(id)
}

// related reports whether two histories are those of one lineage ID.
func (h History) related(other History) bool {
	return h.Cluster() == other.Cluster() && (h.lineage()-other.lineage())%branchStep == 0
}

// LastBranch returns the last branch of h among the candidates, or else h.
func (h History) LastBranch(candidates ...History) History {
	for _, other := range candidates {
		if h.related(other) && other.lineage()-h.lineage() > 0 { // the IDs may wrap around
			h = other
		}
	}
	return h
}

// LastBranch returns the last stored branch of h, or else h.
func (c Catalog) LastBranch(h History) History { return h.LastBranch(c.folders()...) }

// Branch returns the origin of the next branch of h, which ends at a revision. The fork isn't known.
func (h History) Branch(cause Cause, end int64, now time.Time) Entry {
	return Entry{
		History: HistoryOf(h.Cluster(), h.lineage()+branchStep), Kind: Origin, Time: now, Through: end,
		Database: string(cause) + "-" + string(h),
	}
}

func (c Catalog) originsBy(causes ...Cause) Catalog {
	return c.Where(func(e Entry) bool { return e.Kind == Origin && slices.Contains(causes, e.Cause()) })
}

// Divergence returns the last origin that records a loss of writes under h's lineage ID.
func (c Catalog) Divergence(h History) (Entry, bool) {
	all := c.originsBy(Diverged).Where(func(o Entry) bool { return h.related(o.History) })
	return all.Newest(), len(all) > 0
}

// WithoutAbandoned omits the entries of abandoned histories, apart from some kinds. Their revisions
// are used again, so they would pass for the latest.
func (c Catalog) WithoutAbandoned(except ...Kind) Catalog {
	abandoned := map[History]bool{}
	for _, o := range c.originsBy(Diverged) {
		abandoned[o.Parent()] = true
	}
	return c.Where(func(e Entry) bool { return !abandoned[e.History] || slices.Contains(except, e.Kind) })
}
