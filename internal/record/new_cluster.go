package record

import "slices"

// A new cluster has no older version to roll back to, so it starts at the newest level that its
// members support. Init can't set that level: it needs only two members, and the third may be older.
// Instead, Init has a note in its reason, and the primary proposes Raise just before the first Pair,
// when it knows all three. Everything is derived from the history, so a crash in between loses
// nothing. Versions up to 0.2.0 write no such note, and their clusters are never raised this way.

// StartLevel returns the level up to which the record may be raised without an operator: that of the
// program that created the cluster. It returns 0 once the cluster has been paired.
func (r *Record) StartLevel() (level uint32) {
	if len(r.History) == 0 || r.History[0].Kind != Init ||
		slices.ContainsFunc(r.History, func(e Event) bool { return e.Kind == Pair }) {
		return 0
	}
	return r.History[0].startLevel()
}
