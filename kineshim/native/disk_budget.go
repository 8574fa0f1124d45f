package native

import (
	"sync/atomic"

	"kineshim/internal/fsutil"
	"kineshim/kineshim/mvcc"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// Deleting a key adds a row, so it needs disk space before a compaction frees any. Free space has
// three zones:
//
//	above lowMark     everything is accepted
//	below lowMark     NOSPACE: only deletes are, and their tombstones omit the deleted value
//	below floorMark   deletes are refused and leases don't expire: the rest is for the compaction
//	                  and defragmentation that free space, and for PostgreSQL itself
const (
	// minFloor is a few WAL segments. On larger disks the floor is one part in floorShare of lowMark.
	minFloor, floorShare = 32 << 20, 8
	// rowOverhead is about what a row and its index entry take besides the key and the values.
	rowOverhead = 128
	// tightBytes is what the WAL of one unthrottled deletion of compacted rows can take.
	tightBytes = 3 << 30
)

// floorMark is the free space, of total, that neither deletes nor a restore may use.
func floorMark(total int64) int64 { return max(minFloor, lowMark(total)/floorShare) }

// valueCost is the disk space for some bytes, which are written to both the table and the WAL.
func valueCost(bytes int) int64 { return 2 * int64(bytes) }

func rowCost(key string, valueBytes int) int64 { return valueCost(rowOverhead + len(key) + valueBytes) }

// budget predicts the free space between two measurements, because a single request can write more
// than the reserve. Costs are running totals since the engine's start. The zero value has no limits.
type budget struct {
	// durable is the cost of the committed rows.
	durable atomic.Int64
	limits  atomic.Pointer[costLimits] // nil: the free space is unknown
	// recheck asks for a measurement.
	recheck chan struct{}
}

// costLimits are the costs at which the free space reaches lowMark and floorMark.
type costLimits struct{ low, floor int64 }

// measured records the free space after rows of the given cost were committed.
func (b *budget) measured(cost int64, r fsutil.Usage) {
	b.limits.Store(&costLimits{low: cost + r.Free - lowMark(r.Total), floor: cost + r.Free - floorMark(r.Total)})
}

// committed records a commit, and asks for a measurement if it may have reached the reserve.
func (b *budget) committed(cost int64) {
	b.durable.Store(cost)
	if l := b.limits.Load(); l != nil && cost > l.low {
		signal(b.recheck)
	}
}

// tight reports whether background work must be throttled for the sake of its WAL.
func (b *budget) tight() bool {
	l := b.limits.Load()
	return l != nil && l.floor-b.durable.Load() < tightBytes
}

// allowsCopy reports whether a tombstone that raises the cost so far may hold the deleted value.
func (s *space) allowsCopy(cost int64) bool {
	l := s.limits.Load()
	return !s.refuses.Load() && (l == nil || cost <= l.low)
}

// checkDeletes refuses to delete the keys of the spans if their tombstones don't fit on the disk.
func (t *writeTxn) checkDeletes(spans ...mvcc.Span) error {
	cost := int64(0)
	for _, s := range spans {
		t.view().each(s, func(i mvcc.Item) bool {
			cost += rowCost(i.Key, 0)
			return true
		})
	}
	return t.checkTombstones(cost)
}

// checkTombstones refuses tombstones of the given cost, without values, if they don't fit on the
// disk. Otherwise it sets their space aside. Call it before the operation changes anything.
func (t *writeTxn) checkTombstones(cost int64) error {
	l := t.e.space.limits.Load()
	if cost == 0 || l == nil || t.e.seq.cost+cost <= l.floor {
		t.tombstones = cost
		return nil
	}
	if line := t.e.clientEvents.happened("delete refused"); line.Due {
		t.e.log.Warn("the disk is too full to record a delete or a lease expiry (NOSPACE): "+
			"compact and defragment, delete fewer keys at a time, or free disk space",
			"neededBytes", cost, "usableBytes", max(l.floor-t.e.seq.cost, 0), "suppressed", line.Suppressed)
	}
	return rpctypes.ErrGRPCNoSpace
}
