package mvcc

import (
	"fmt"
	"slices"
)

// rollbackKeys is how many keys Rollback changes under the lock at a time. Reads wait for it.
const rollbackKeys = 64

// Rollback removes every change whose row ID is greater than id. Afterwards the Index is as if they
// had never been appended, and their IDs and revisions may be used again. rev is the revision of
// row id, or the one passed to Advance with it. keys lists all keys of such changes, in any order;
// it may contain others, and duplicates.
//
// Reads at revision rev or before may continue meanwhile, and so may Garbage and Prune for such a
// revision. Reads at later revisions, or of the head, are undefined until Rollback has returned.
// rev must not be before the compacted revision. For the writer.
//
// It panics if id or rev is ahead of the head, if rev isn't the revision of row id, or if a change
// that it must remove has revision rev or an older one, since that may have been read.
func (x *Index) Rollback(id, rev int64, keys []string) {
	if !x.mayRollback(id, rev) {
		return
	}
	for some := range slices.Chunk(keys, rollbackKeys) {
		x.rollback(id, rev, some)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.lives.rollback(rev)
	x.rows.rollback(rev, id)
	x.headID, x.headRev = id, rev
}

// mayRollback returns false if there is nothing to remove.
func (x *Index) mayRollback(id, rev int64) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if id > x.headID || rev > x.headRev || x.rows.last(rev) < id {
		panic(fmt.Sprintf("mvcc: roll back to row %d at revision %d: "+
			"the head is row %d at revision %d, the last row at that revision %d",
			id, rev, x.headID, x.headRev, x.rows.last(rev)))
	}
	return id < x.headID || rev < x.headRev
}

func (x *Index) rollback(id, rev int64, some []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, key := range some {
		x.undo(key, id, rev)
	}
}

// undo removes a key's rows after row id. It records the change in the number of existing keys at
// the head: Count at rev or before subtracts it again, together with the removed changes, until
// both are gone from the log.
func (x *Index) undo(key string, id, rev int64) {
	var steps [pathLen]step
	l, path := x.tree.descend(key, steps[:0])
	i := l.lower(key)
	if i == len(l.keys) || l.keys[i] != key || l.recs[i].id() <= id {
		return
	}
	own, r := l.keys[i], &l.recs[i]
	before := alive(&r.revision)
	x.digest -= r.hash(key)
	x.records.subtract(key, r)
	n, left, oldest := r.undo(id)
	if oldest <= rev {
		panic(fmt.Sprintf("mvcc: roll back to row %d at revision %d: a later row of key %q has revision %d",
			id, rev, key, oldest))
	}
	x.revisions -= n
	change := -before
	if left {
		change += alive(&r.revision)
		x.digest += r.hash(key)
		x.records.add(key, r)
		l.mark(i)
		x.tree.count(path, sums{live: change})
	} else {
		x.tree.remove(path, i)
	}
	if change != 0 {
		x.lives.append(liveChange{key: own, mod: x.headRev, change: change})
	}
}

// undo removes the revisions after row id, of which there is at least one. It returns their number
// and the Mod of the oldest. If no revision is left, the record is unchanged.
func (r *record) undo(id int64) (n int, left bool, oldest int64) {
	n, oldest = 1, r.mod
	if r.old == nil {
		return n, false, oldest
	}
	dropped, first := r.old.cut(id)
	if dropped > 0 {
		n, oldest = n+dropped, first
	}
	last, left := r.old.pop()
	if left {
		r.revision = last
	}
	if r.old.empty() {
		r.old = nil
	}
	return n, left, oldest
}

// cut removes the revisions whose row ID is greater than id. It returns their number and, if there
// were any, the Mod of the oldest.
func (h *history) cut(id int64) (n int, oldest int64) {
	for {
		k := firstAbove(h.recent, id)
		if k < len(h.recent) {
			n, oldest = n+len(h.recent)-k, h.recent[k].mod
		}
		h.recent = h.recent[:k]
		if k > 0 || !h.reopen() {
			return n, oldest
		}
	}
}

// pop removes the newest revision. It returns false if there is none.
func (h *history) pop() (revision, bool) {
	if len(h.recent) == 0 && !h.reopen() {
		return revision{}, false
	}
	n := len(h.recent) - 1
	last := h.recent[n]
	h.recent = h.recent[:n]
	return last, true
}

// reopen makes the last of the full chunks the recent one, which must be empty. It returns false if
// there is none.
func (h *history) reopen() bool {
	n := len(h.full) - 1
	if n < 0 {
		return false
	}
	h.recent, h.full[n] = h.full[n], nil
	h.full = h.full[:n]
	return true
}

// rollback removes what happened after revision rev.
func (l *liveLog) rollback(rev int64) {
	l.log.cut(l.log.search(func(e *liveChange) bool { return e.mod > rev }))
	l.dropped = min(l.dropped, rev) // entries that were dropped and came later are undone
}

// rollback makes id the last row of revision rev, and removes what came after.
func (r *rowIDs) rollback(rev, id int64) {
	r.runs.cut(r.runs.search(func(n *run) bool { return n.first > rev }))
	if l := r.runs.last(); l != nil {
		l.last = min(l.last, rev)
	}
	if r.last(rev) != id {
		r.append(rev, id)
	}
}
