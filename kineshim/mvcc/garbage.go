package mvcc

import (
	"cmp"
	"iter"
	"math/bits"
	"slices"
	"strings"
)

const (
	// garbageLeaves and garbageRows limit what Garbage visits and collects under the lock at a
	// time.
	garbageLeaves = 512
	garbageRows   = 2048
	// pruneKeys is how many keys Prune changes under the lock at a time. Writes and reads wait for
	// it.
	pruneKeys = 64
	// pruneSort is how many rows Prune sorts at a time, so that it handles neighbors, and the many
	// rows of one hot key, together.
	pruneSort = 4096
)

// Dead is a row that is garbage.
type Dead struct {
	Key string
	ID  int64
}

// Outdated is a row that is garbage, and since when.
type Outdated struct {
	Dead
	// SinceID and SinceRevision are the first row and revision at which the row is no longer
	// needed: those that replaced it. Watches still need a tombstone at its own revision, so for a
	// tombstone they are the next ones.
	SinceID, SinceRevision int64
}

// Garbage yields all rows that no read at revision at or later needs, nor a watch that starts
// there. They are ordered by key, then by ID, and come in chunks of at most garbageRows to limit
// memory use. A chunk is valid until the next one, and its rows may be pruned by then. A key's last
// row at exactly that revision isn't garbage, not even a tombstone, as in etcd since 3.5.16. at
// must not be after the committed revision.
func (x *Index) Garbage(at int64) iter.Seq[[]Outdated] {
	return func(yield func([]Outdated) bool) {
		g := collector{at: at}
		for more := true; more; {
			more = x.collect(&g)
			n := len(g.dead)
			if more && n > 0 {
				n-- // it isn't known yet when the last one became garbage
			}
			if n == 0 {
				continue
			}
			if !yield(g.dead[:n]) {
				return
			}
			g.dead = append(g.dead[:0], g.dead[n:]...)
		}
	}
}

// collector walks over the index and collects garbage. It continues at key from, after row after,
// which is the last one in dead.
type collector struct {
	at    int64
	from  string
	after int64
	dead  []Outdated
}

// collect does a limited amount of work, and reports whether there is more.
func (x *Index) collect(g *collector) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	l := x.tree.leafFor(g.from)
	i := l.lower(g.from)
	for n := 0; l != nil; n, i, l = n+1, 0, l.next {
		if n == garbageLeaves && len(l.keys) > 0 {
			g.from, g.after = l.keys[0], 0
			return true
		}
		stale := l.stale &^ (1<<uint(i) - 1)
		for ; stale != 0; stale &= stale - 1 {
			i = bits.TrailingZeros64(stale)
			if l.keys[i] != g.from {
				g.from, g.after = l.keys[i], 0
			}
			if !g.key(&l.recs[i]) {
				return true
			}
		}
	}
	return false
}

// key collects the garbage of key from. It returns false if there was too much of it.
func (g *collector) key(r *record) bool {
	keep := r.at(g.at)
	if keep == nil {
		return true
	}
	end := keep.id() // the first row that a read needs
	if keep.dead() && keep.mod < g.at {
		end++
	}
	full := false
	take := func(v *revision) bool {
		if v.id() >= end {
			return false
		}
		if full = len(g.dead) > garbageRows; full {
			return false
		}
		g.since(v)
		g.after = v.id()
		o := Outdated{Key: g.from, ID: g.after}
		if v.dead() {
			o.SinceID, o.SinceRevision = v.id()+1, v.mod+1
		}
		g.dead = append(g.dead, o)
		return true
	}
	if r.old != nil {
		r.old.above(g.after, take)
	}
	if !full && r.id() > g.after {
		take(&r.revision)
	}
	if !full && end == keep.id() {
		g.since(keep)
	}
	return !full
}

// since records which change came after the last row, if that row belongs to key from.
func (g *collector) since(next *revision) {
	if g.after == 0 {
		return
	}
	if o := &g.dead[len(g.dead)-1]; o.SinceID == 0 || next.mod < o.SinceRevision {
		o.SinceID, o.SinceRevision = next.id(), next.mod
	}
}

// Prune removes rows that Garbage yielded, even if newer changes of their keys have arrived
// meanwhile. It also removes the older rows of the same keys, which were garbage before them, and
// ignores rows that aren't in the Index. It panics for the newest row of an existing key, which is
// never garbage.
func (x *Index) Prune(dead []Dead) {
	for batch := range slices.Chunk(dead, pruneSort) {
		batch = slices.Clone(batch)
		slices.SortFunc(batch, func(a, b Dead) int {
			return cmp.Or(strings.Compare(a.Key, b.Key), cmp.Compare(b.ID, a.ID))
		})
		// For each key, the newest row, which now comes first.
		batch = slices.CompactFunc(batch, func(a, b Dead) bool { return a.Key == b.Key })
		for some := range slices.Chunk(batch, pruneKeys) {
			x.prune(some)
		}
	}
}

func (x *Index) prune(some []Dead) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, d := range some {
		x.forget(d.Key, d.ID)
	}
}

// forget removes a key's rows up to row id.
func (x *Index) forget(key string, id int64) {
	var steps [pathLen]step
	l, path := x.tree.descend(key, steps[:0])
	i := l.lower(key)
	if i == len(l.keys) || l.keys[i] != key {
		return
	}
	r := &l.recs[i]
	if r.id() <= id && !r.dead() {
		panic("mvcc: attempt to prune the newest row of a live key: " + key)
	}
	x.records.subtract(key, r)
	if r.old != nil {
		x.revisions -= r.old.forget(id)
		if r.old.empty() {
			r.old = nil
		}
	}
	if r.id() <= id {
		x.revisions--
		x.tree.remove(path, i)
		return
	}
	x.records.add(key, r)
	l.mark(i)
}

// Compacted lets the Index drop the row IDs of revisions before rev-1, for which LastID will no
// longer be called: a watch from rev starts after rev-1. A load may call it before the first
// Append.
func (x *Index) Compacted(rev int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.rows.forget(rev - 1)
	x.lives.forget(rev)
}
