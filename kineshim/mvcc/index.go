package mvcc

import (
	"fmt"
	"strings"
	"sync"
)

// Item is an existing key at some revision.
type Item struct {
	Key string
	// ID is the row that wrote the key, Mod the revision of that row.
	ID, Mod int64
	// Create is the revision in which the key was created, CreateID the row that created it; the
	// Index only stores them.
	Create, CreateID int64
	// Version counts the key's changes since then, from 1.
	Version int64
	// Lease is the lease's ID; 0 for none.
	Lease int64
	// Size is the length of the value in bytes.
	Size int64
}

// Change is one row: a key's new state, or a tombstone.
type Change struct {
	Item
	// Deleted marks a tombstone, whose Create, CreateID, Version, Lease and Size are 0.
	Deleted bool
}

// Index is the index of all keys. See the package comment for concurrency rules. Create one with
// New.
type Index struct {
	mu sync.RWMutex // guards everything below

	tree      tree
	revisions int // number of rows
	headID    int64
	headRev   int64
	rows      rowIDs
	lives     liveLog
	digest    uint64 // see Digest
	records   Size   // of the keys and their newest revisions
}

// New returns an empty Index.
func New() *Index { return &Index{tree: newTree()} }

// Append makes c the newest change of its key and of the Index. IDs must ascend strictly over all
// keys, and revisions must never descend: otherwise Append panics, since all later results would be
// wrong. A tombstone of a missing key is accepted, because compaction may have deleted the rows
// before it. The Index keeps a copy of c.Key. For the writer.
func (x *Index) Append(c Change) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if c.ID <= x.headID || c.Mod < x.headRev || c.ID <= 0 || c.Mod <= 0 {
		panic(fmt.Sprintf("mvcc: row %d at revision %d appended after row %d at revision %d",
			c.ID, c.Mod, x.headID, x.headRev))
	}
	next := newRevision(c)
	key, change := x.put(c.Key, next)
	x.headID, x.headRev = c.ID, c.Mod
	x.revisions++
	x.rows.append(c.Mod, c.ID)
	if change != 0 {
		x.lives.append(liveChange{key: key, mod: c.Mod, change: change})
	}
}

// put makes next the key's newest revision. It returns the Index's own copy of the key, and by how
// much the number of existing keys changed.
func (x *Index) put(key string, next revision) (own string, change int) {
	x.digest += next.hash(key)
	var steps [pathLen]step
	l, path := x.tree.descend(key, steps[:0])
	i := l.lower(key)
	if i < len(l.keys) && l.keys[i] == key {
		r := &l.recs[i]
		x.digest -= r.hash(key)
		change = alive(&next) - alive(&r.revision)
		x.records.subtract(key, r)
		r.replace(next)
		x.records.add(key, r)
		l.mark(i)
		l.newest = max(l.newest, next.mod)
		if change != 0 {
			x.tree.count(path, sums{live: change})
		}
		return l.keys[i], change
	}
	if len(l.keys) == fanout {
		x.tree.splitLeaf(path)
		l, path = x.tree.descend(key, steps[:0])
		i = l.lower(key)
	}
	own, change = strings.Clone(key), alive(&next)
	l.insert(i, own, record{revision: next})
	x.records.add(key, &l.recs[i])
	l.newest = max(l.newest, next.mod)
	x.tree.count(path, sums{live: change, keys: 1})
	return own, change
}

func alive(r *revision) int {
	if r.dead() {
		return 0
	}
	return 1
}

// Advance moves the head to row id and revision rev without a change: the table has had rows up to
// there that aren't loaded or no longer exist. It panics if either decreases. For the writer.
func (x *Index) Advance(id, rev int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if id < x.headID || rev < x.headRev {
		panic(fmt.Sprintf("mvcc: advance from row %d at revision %d to row %d at revision %d",
			x.headID, x.headRev, id, rev))
	}
	if id == x.headID && rev == x.headRev {
		return
	}
	x.headID, x.headRev = id, rev
	x.rows.append(rev, id)
}

// Head returns the newest change of a key, including uncommitted ones and tombstones that aren't
// pruned yet. For the writer.
func (x *Index) Head(key string) (Change, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	r := x.tree.find(key)
	if r == nil {
		return Change{}, false
	}
	return Change{Item: r.item(key), Deleted: r.dead()}, true
}

// Has reports whether a row of a key has been appended, and is neither pruned nor rolled back.
func (x *Index) Has(key string, id int64) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()

	r := x.tree.find(key)
	if r == nil {
		return false
	}

	found := r.id() == id
	if !found && r.old != nil {
		r.old.above(id-1, func(next *revision) bool {
			found = next.id() == id
			return false
		})
	}
	return found
}

// Get returns a key as it was at revision at, if it existed.
func (x *Index) Get(key string, at int64) (Item, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	r := x.tree.find(key)
	if r == nil {
		return Item{}, false
	}
	v := r.at(at)
	if v == nil || v.dead() {
		return Item{}, false
	}
	return v.item(key), true
}

// HeadRevision returns the revision of the newest change, or the one set by Advance; 0 at first.
// For the writer.
func (x *Index) HeadRevision() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.headRev
}

// HeadID returns the row ID of the newest change, or the one set by Advance; 0 at first. For the
// writer.
func (x *Index) HeadID() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.headID
}

// LastID returns the greatest row ID that was appended, or advanced to, with a revision at or
// before rev; 0 if there is none. It is exact for the revision last passed to Compacted, for the
// one before it, and for all after it, even if that row has been pruned.
func (x *Index) LastID(rev int64) int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.rows.last(rev)
}

// Keys returns the number of keys, including deleted ones as long as one of their rows is in the
// Index.
func (x *Index) Keys() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.size.keys
}

// Revisions returns the number of rows.
func (x *Index) Revisions() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.revisions
}
