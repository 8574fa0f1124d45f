package sim

import (
	"slices"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres"
)

// entry is an index into a wal.
type entry int32

// wal has every WAL record that any node has ever written, as a tree: a record never changes, and a
// timeline is a branch. PostgreSQL judges by timelines and positions, and the checker by the tree.
type wal []walRecord

type walRecord struct {
	parent entry
	depth  int32
	// revision counts the clients' writes up to here.
	revision int32
	// savepointsOpen is true if it was written during a transaction with over 64 subtransactions.
	savepointsOpen bool
}

// recordBytes is the length of a record, for those who count bytes.
const recordBytes = 1 << 16

func (l *wal) append(parent entry, byClient bool) entry {
	r := walRecord{parent: parent, depth: (*l)[parent].depth + 1, revision: (*l)[parent].revision}
	if byClient {
		r.revision++
	}
	*l = append(*l, r)
	return entry(len(*l) - 1)
}

// at returns the ancestor of tip that is at most so deep.
func (l wal) at(tip entry, depth int32) entry {
	for l[tip].depth > depth {
		tip = l[tip].parent
	}
	return tip
}

// holds reports whether the WAL that ends with tip contains e.
func (l wal) holds(tip, e entry) bool { return l.at(tip, l[e].depth) == e }

// common returns the newest record that two WALs share.
func (l wal) common(tip, other entry) entry {
	for !l.holds(other, tip) {
		tip = l[tip].parent
	}
	return tip
}

// fork is the depth at which a timeline ended.
type fork struct {
	timeline uint32
	end      int32
}

// dataDir is PostgreSQL's data directory.
type dataDir struct {
	exists, complete bool
	system           uint64
	tip              entry
	timeline         uint32
	history          []fork // never changed in place
	// newestTimeline is the highest one that has a history file here.
	newestTimeline uint32
	marker         postgres.Promotion
	// base is the depth at which this database's WAL begins, and removed the depth before which a
	// standby can't get it any more.
	base, removed int32
	// rewoundTo is the depth from which the first start after a rewind needs the peer's WAL, or 0.
	rewoundTo int32
	// adopting: it is a new database that is half moved into place.
	adopting bool
	// damage is what is wrong, and found what the node has recorded about it.
	damage defect
	found  damage.Verdict
	// pagesAt is the last record whose changes the pages have, if damage is pagesBeyondWAL.
	pagesAt entry
}

func (d *dataDir) lsn(depth int32) record.LSN { return record.LSN(depth-d.base) * recordBytes }

// followTo extends the WAL to tip, which is part of the upstream's history.
func (d *dataDir) followTo(l wal, tip entry, upstream *dataDir) {
	d.tip, d.timeline, d.history = tip, upstream.timeline, upstream.history
	if i := slices.IndexFunc(d.history, func(f fork) bool { return l[tip].depth <= f.end }); i >= 0 {
		d.timeline, d.history = d.history[i].timeline, d.history[:i]
	}

	// The lost records are back, so the pages match the WAL again.
	if d.damage == pagesBeyondWAL && l.holds(tip, d.pagesAt) {
		d.damage = intact
	}
}

// branch begins a timeline with a record of its own.
func (d *dataDir) branch(l *wal, timeline uint32) {
	d.history = append(slices.Clip(d.history), fork{d.timeline, (*l)[d.tip].depth})
	d.timeline, d.newestTimeline, d.tip = timeline, timeline, l.append(d.tip, false)
}

// timelineStart is the depth of the current timeline's first record.
func (d *dataDir) timelineStart() int32 {
	if len(d.history) == 0 {
		return d.base + 1
	}
	return d.history[len(d.history)-1].end + 1
}
