package mvcc

// liveChunks limits the log of recent creations and deletions to 64k entries, 2 MB: minutes of a
// busy cluster, and longer than a paginated list takes.
const liveChunks = 64

// liveChange is a creation (change 1) or a deletion (change -1).
type liveChange struct {
	key    string
	mod    int64
	change int
}

// liveLog holds the newest creations and deletions.
type liveLog struct {
	log journal[liveChange]
	// dropped is the revision of the newest entry that was dropped. The log is incomplete for
	// earlier revisions.
	dropped int64
}

func (l *liveLog) append(c liveChange) {
	l.log.append(c)
	if len(l.log.chunks) > liveChunks {
		l.dropChunks(1)
	}
}

// forget drops entries that no Count at rev or later needs. They would keep deleted keys in memory.
func (l *liveLog) forget(rev int64) {
	if unneeded, _ := l.log.search(func(e *liveChange) bool { return e.mod > rev }); unneeded > 0 {
		l.dropChunks(unneeded)
	}
}

func (l *liveLog) dropChunks(n int) {
	newest := l.log.chunks[n-1]
	l.dropped = newest[len(newest)-1].mod
	l.log.drop(n)
}

// recent holds the changes after a revision.
type recent [liveChunks][]liveChange

// since fills in the changes after revision at and returns their number; ok is false if the log
// doesn't reach back that far. The result may be read without the lock.
func (l *liveLog) since(at int64, dst *recent) (n int, ok bool) {
	if at < l.dropped {
		return 0, false
	}
	c, i := l.log.search(func(e *liveChange) bool { return e.mod > at })
	for k, chunk := range l.log.chunks[c:] {
		dst[k] = chunk[i:]
		n += len(dst[k])
		i = 0
	}
	return n, true
}

// Count returns how many keys of the span exist at revision at. Near the head, its cost is
// independent of the size of the span. At an older revision, it is linear in the keys created or
// deleted since, or in the keys of the span if those are fewer or the log doesn't reach back that
// far.
func (x *Index) Count(s Span, at int64) int64 {
	if s.Empty() {
		return 0
	}
	if key, ok := s.Single(); ok {
		if _, ok := x.Get(key, at); ok {
			return 1
		}
		return 0
	}
	x.mu.RLock()
	head := x.tree.within(s)
	if at >= x.headRev {
		x.mu.RUnlock()
		return int64(head.live)
	}
	var changes recent
	n, ok := x.lives.since(at, &changes)
	x.mu.RUnlock()
	if !ok || n > head.keys+journalChunk { // visiting an entry of the log costs as much as visiting a key
		return x.scanCount(s, at)
	}
	live := head.live
	for _, chunk := range changes {
		for i := range chunk {
			if s.Contains(chunk[i].key) {
				live -= chunk[i].change
			}
		}
	}
	return int64(live)
}

// scanCount is Count by visiting every key.
func (x *Index) scanCount(s Span, at int64) int64 {
	var n int64
	x.Ascend(s, at, func(Item) bool {
		n++
		return true
	})
	return n
}
