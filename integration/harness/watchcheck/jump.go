package watchcheck

import "slices"

// jumpAtLeast is the least by which kineshim's revisions jump. No test writes that much.
const jumpAtLeast = 1_000_000

// Jump is a gap in the revisions that clients have seen. The server closes each stream at a jump,
// and compacts all earlier revisions.
type Jump struct {
	// From is the last revision before the gap, and To the first one after it.
	From, To int64
}

// Jumps returns the jumps among the revisions, oldest first.
func Jumps(revisions ...int64) (jumps []Jump) {
	sorted := slices.Sorted(slices.Values(revisions))
	for i := 1; i < len(sorted); i++ {
		if sorted[i]-sorted[i-1] >= jumpAtLeast {
			jumps = append(jumps, Jump{From: sorted[i-1], To: sorted[i]})
		}
	}
	return jumps
}

// compaction is a watch that the server has canceled as compacted.
type compaction struct {
	watch string
	// needed is the watch's next revision, and at the compacted one.
	needed, at int64
}

// explains reports whether the jump has compacted a revision that the watch needed.
func (j Jump) explains(c compaction) bool { return j.From < c.at && c.at <= j.To && c.needed <= c.at }
