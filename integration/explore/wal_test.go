package explore

import "kineshim/internal/record"

// recordBytes is the size of every record.
const recordBytes = 100

// writes is a set of clients' writes, with one bit for each.
type writes uint32

// walRecord is a client's write, or the start of a timeline.
type walRecord struct {
	timeline uint32
	author   int
	// write is empty at the start of a timeline.
	write writes
}

// wal is a copy of the data. It is never modified in place, because worlds share it.
type wal []walRecord

func (l wal) last() walRecord  { return l[len(l)-1] }
func (l wal) end() record.LSN  { return record.LSN(recordBytes * len(l)) }
func (l wal) timeline() uint32 { return l.last().timeline }

func (l wal) with(r walRecord) wal { return append(l[:len(l):len(l)], r) }

func (l wal) writes() (all writes) {
	for _, r := range l {
		all |= r.write
	}
	return all
}

// commonWith returns the records that both have. The first one is in every WAL.
func (l wal) commonWith(other wal) wal {
	n := 1
	for n < min(len(l), len(other)) && l[n] == other[n] {
		n++
	}
	return l[:n]
}

// canFollow reports whether PostgreSQL would stream from upstream. It compares only timeline IDs
// and positions, not the records.
func (l wal) canFollow(upstream wal) bool {
	if len(l) > len(upstream) {
		return false
	}
	for i, r := range l {
		if r.timeline != upstream[i].timeline {
			return false
		}
	}
	return true
}

// withoutNewest returns the WAL up to the newest of some writes, or nil if none follows the start
// of the last timeline. A promotion syncs the files before that, so a disk's cache no longer holds
// them.
func (l wal) withoutNewest(some writes) wal {
	for i := len(l) - 1; l[i].write != 0; i-- {
		if l[i].write&some != 0 {
			return l[:i]
		}
	}
	return nil
}
