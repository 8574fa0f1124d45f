package sequencer

import (
	"time"

	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/quota"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// idReserve is how many row IDs are reserved for deletions in a table with INTEGER IDs.
const idReserve = 100_000

// NoSpace reports whether puts, transactions with puts, and new leases are refused with
// ErrGRPCNoSpace, because of an alarm or because an old table is running out of IDs. It takes
// nanoseconds.
func (q *Sequencer) NoSpace() bool {
	return q.Space.NoSpace() || q.Keys.Index.HeadID() > q.Store.MaxID()-idReserve
}

// CheckDeletes refuses to delete the keys of the spans if their tombstones don't fit on the disk, or
// into memory at once.
func (t *WriteTxn) CheckDeletes(spans ...mvcc.Span) error {
	var keys, diskBytes, memoryBytes int64
	for _, s := range spans {
		t.View().Each(s, func(i mvcc.Item) bool {
			keys++
			diskBytes += diskspace.RowCost(i.Key, 0)
			memoryBytes += quota.DeleteCost(i.Key)
			return true
		})
	}

	if err := t.q.Quota.CheckDelete(keys, memoryBytes); err != nil {
		return err
	}
	return t.CheckTombstones(diskBytes)
}

// CheckTombstones refuses tombstones of the given cost, without values, if they don't fit on the
// disk. Otherwise it reserves their space. Call it before the operation changes anything.
func (t *WriteTxn) CheckTombstones(cost int64) error {
	floor, known := t.q.Space.Floor()
	if cost == 0 || !known || t.q.cost+cost <= floor {
		t.tombstones = cost
		return nil
	}
	if line := t.q.logLimit.Allow(time.Now(), "delete refused", ""); line.Due {
		t.q.Log.Warn("the disk is too full to record a delete or a lease expiry (NOSPACE): "+
			"compact and defragment, delete fewer keys at a time, or free disk space",
			"neededBytes", cost, "usableBytes", max(floor-t.q.cost, 0), "suppressed", line.Suppressed)
	}
	return rpctypes.ErrGRPCNoSpace
}
