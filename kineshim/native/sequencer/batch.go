package sequencer

import (
	"time"

	"kineshim/kineshim/auth"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/watch"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// batch is the content of one commit.
type batch struct {
	rows    []kinetable.Row
	commits []watch.Commit
	kvs     []*mvccpb.KeyValue // of rows, nil for tombstones
	bytes   int
	// cost is Sequencer.cost when the batch was sent.
	cost int64
	// revision becomes the committed revision when the batch is durable. compacted becomes the
	// compacted one, if it changes.
	revision    int64
	compacted   int64
	compactedID int64
	leases      map[int64]*kinetable.LeaseRow // nil: revoked
	access      *auth.State                   // if it changes
	accessWire  []byte                        // the same, encoded for the table
	ops         []*operation
	// began is when the first operation changed something, sent when the batch went to PostgreSQL.
	began, sent time.Time
}

// successor returns an empty batch with capacity for b's size, since consecutive ones are similar.
func (b *batch) successor() *batch {
	rows := min(len(b.rows), maxBatchRows)
	return &batch{
		rows: make([]kinetable.Row, 0, rows), kvs: make([]*mvccpb.KeyValue, 0, rows),
		commits: make([]watch.Commit, 0, len(b.commits)), ops: make([]*operation, 0, len(b.ops)),
	}
}

func (b *batch) empty() bool {
	return len(b.rows) == 0 && len(b.leases) == 0 && b.compactedID == 0 && b.access == nil
}

// lastID returns the last row that is durable once the batch is.
func (b *batch) lastID(q *Sequencer) int64 {
	if n := len(b.rows); n > 0 {
		return b.rows[n-1].ID
	}
	return q.Keys.CommittedID()
}

func (b *batch) full() bool {
	return len(b.rows) >= maxBatchRows || b.bytes >= maxBatchBytes || len(b.leases) >= maxBatchRows ||
		len(b.ops) >= maxBatchOps
}

// table returns the batch in the table's form. The index must end with it.
func (b *batch) table(q *Sequencer) kinetable.Batch {
	t := kinetable.Batch{
		Rows: b.rows, Access: b.accessWire, Compact: b.compactedID, CompactRevision: b.compacted,
		Digest: q.Keys.Index.Digest(),
	}
	for id, l := range b.leases {
		if l == nil {
			t.Revoked = append(t.Revoked, id)
		} else {
			t.Leases = append(t.Leases, *l)
		}
	}
	if now := q.Clock.Now(); len(b.leases) > 0 || q.leaseClockDue(now) {
		t.LeaseClock = now
		q.sentClock.Store(int64(now))
	}
	return t
}

// clockInterval is how often a batch of rows carries the lease clock. That costs a small WAL record,
// where a commit of its own would rewrite a page of WAL on both disks.
const clockInterval = 250 * time.Millisecond

func (q *Sequencer) leaseClockDue(now time.Duration) bool {
	if now-q.SentLeaseClock() < clockInterval {
		return false
	}
	_, leased := q.Keys.Leases.Next()
	return leased
}

// SentLeaseClock returns the newest lease clock that a batch has carried.
func (q *Sequencer) SentLeaseClock() time.Duration { return time.Duration(q.sentClock.Load()) }

// kv returns what the batch writes into a row; nil if the row isn't in the batch or is a tombstone.
func (b *batch) kv(id int64) *mvccpb.KeyValue {
	if len(b.rows) == 0 || id < b.rows[0].ID || id > b.rows[len(b.rows)-1].ID {
		return nil
	}
	return b.kvs[id-b.rows[0].ID]
}
