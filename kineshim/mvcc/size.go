package mvcc

// What the parts of an Index take on a 64-bit heap, in bytes. A test in package keyspace compares
// the sums with the heap.
const (
	// slotBytes is a key's place in a leaf, with its share of unused capacity and of inner nodes.
	slotBytes = 96
	// historyBytes is needed once for a key with older revisions, and revisionBytes for each of them.
	historyBytes, revisionBytes = 48, 64
	// runBytes is a run of rowIDs.
	runBytes = 24
	// attachmentBytes is a key's place in its lease's set of keys, which also has a copy of the key.
	attachmentBytes = 32
)

// Size is an estimate of memory in bytes. It follows from the contents of the Index and not from
// the heap, so it is nearly the same on both servers, and after a restart.
type Size struct {
	// Keys is for the keys that exist at the head. History is the rest, which a compaction can free.
	Keys, History int64
}

// Total returns the sum.
func (s Size) Total() int64 { return s.Keys + s.History }

// KeyBytes returns what an existing key adds to Size.Keys.
func KeyBytes(key string, lease int64) int64 {
	// The allocator rounds up to 16 bytes, and longer strings by 6% on average.
	name := int64((len(key)+15)/16*16 + len(key)/16)
	if lease == 0 {
		return slotBytes + name
	}
	return slotBytes + attachmentBytes + 2*name
}

// Size returns the memory that the Index takes, including uncommitted changes.
func (x *Index) Size() Size {
	x.mu.RLock()
	defer x.mu.RUnlock()

	size := x.records
	size.History += int64(x.revisions-x.tree.size.keys) * revisionBytes
	size.History += int64(x.rows.runs.len()) * runBytes
	return size
}

// add counts a record, without its older revisions. Call subtract before a record is changed, and
// add afterwards.
func (s *Size) add(key string, r *record)      { s.count(key, r, 1) }
func (s *Size) subtract(key string, r *record) { s.count(key, r, -1) }

func (s *Size) count(key string, r *record, sign int64) {
	if r.dead() {
		s.History += sign * KeyBytes(key, 0)
	} else {
		s.Keys += sign * KeyBytes(key, r.lease)
	}
	if r.old != nil {
		s.History += sign * historyBytes
	}
}
