package sequencer

import (
	"kineshim/kineshim/auth"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/watch"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// WriteTxn gives an operation write access to the keyspace during its turn, like etcd's
// mvcc.TxnWrite. It belongs to the sequencer's evaluating goroutine and must not be used after the
// operation's function has returned.
type WriteTxn struct {
	q *Sequencer
	b *batch
	// op is the operation.
	op *operation
	// begin is the revision before the operation. Its changes get the next one.
	begin   int64
	changes int
	wrote   bool
	events  []watch.Event
	// tombstones is the disk space reserved by CheckTombstones.
	tombstones int64
}

// Revision returns the revision for the response header after the changes so far.
func (t *WriteTxn) Revision() int64 {
	if t.changes > 0 {
		return t.begin + 1
	}
	return t.begin
}

// View returns the keyspace with the changes so far.
func (t *WriteTxn) View() keyspace.View {
	return t.q.Keys.At(t.Revision(), t.q.compacted, t.kv)
}

// kv returns a value that is in memory, committed or not; nil if it isn't.
func (t *WriteTxn) kv(id int64) *mvccpb.KeyValue {
	if kv, ok := t.q.Keys.Cache.Get(id); ok {
		return kv
	}
	if kv := t.b.kv(id); kv != nil {
		return kv
	}
	t.q.mu.Lock()
	defer t.q.mu.Unlock()
	for _, b := range t.q.inFlight {
		if kv := b.kv(id); kv != nil {
			return kv
		}
	}
	return nil
}

// Put writes one key. It keeps the value, which must not be changed afterwards.
func (t *WriteTxn) Put(key string, value []byte, leaseID int64) {
	head, had := t.q.Keys.Index.Head(key)
	i := mvcc.Item{Key: key, ID: t.q.Keys.Index.HeadID() + 1, Mod: t.begin + 1, Lease: leaseID, Size: int64(len(value))}
	row := kinetable.Row{ID: i.ID, Revision: i.Mod, Key: key, Value: value, Lease: leaseID}
	event := watch.Event{}
	if had && !head.Deleted {
		i.Create, i.CreateID, i.Version = head.Create, head.CreateID, head.Version+1
		row.CreateRevision, row.CreateID = i.Create, i.CreateID
		event.Prev, event.PrevID = t.previous(head.Item, &row), head.ID
	} else {
		i.Create, i.CreateID, i.Version = i.Mod, i.ID, 1
		row.Created = true
		if had {
			row.PrevID = head.ID
		}
	}
	row.Version = i.Version
	if head.Lease != leaseID {
		if head.Lease != 0 {
			t.q.Keys.Leases.Detach(head.Lease, key)
		}
		if leaseID != 0 {
			t.q.Keys.Leases.Attach(leaseID, key)
		}
	}
	if leaseID != 0 {
		if l, _, ok := t.q.Keys.Leases.Get(leaseID); ok {
			row.TTL = l.TTL
		}
	}
	event.Kv = &mvccpb.KeyValue{
		Key: []byte(key), Value: value, CreateRevision: i.Create, ModRevision: i.Mod, Version: i.Version, Lease: leaseID,
	}
	t.append(mvcc.Change{Item: i}, row, event)
	t.q.Keys.Cache.Add(i.ID, event.Kv)
}

// Delete deletes a key that exists at the head. The operation must have passed CheckDeletes. Like
// kine, it copies the value into the tombstone, unless that would use the disk's reserve.
func (t *WriteTxn) Delete(item mvcc.Item) {
	i := mvcc.Item{Key: item.Key, ID: t.q.Keys.Index.HeadID() + 1, Mod: t.begin + 1}
	row := kinetable.Row{ID: i.ID, Revision: i.Mod, Key: i.Key, Deleted: true}
	event := watch.Event{
		Deleted: true, PrevID: item.ID, Prev: t.previous(item, &row),
		Kv: &mvccpb.KeyValue{Key: []byte(i.Key), ModRevision: i.Mod},
	}
	oldBytes := len(row.OldValue)
	if row.FetchOld {
		oldBytes = t.q.MaxRequestBytes
	}
	if t.q.Space.AllowsCopy(t.q.cost + t.tombstones + diskspace.ValueCost(oldBytes)) {
		t.q.cost += diskspace.ValueCost(oldBytes - len(row.OldValue)) // append adds the rest
	} else {
		row.OldValue, row.FetchOld, row.OmitOld = nil, false, true
	}
	if item.Lease != 0 {
		t.q.Keys.Leases.Detach(item.Lease, item.Key)
	}
	t.append(mvcc.Change{Item: i, Deleted: true}, row, event)
}

// previous fills in the row's reference to the one that it replaces, with the old value if that is
// in memory. Otherwise PostgreSQL fetches the old value itself: it has every row except those of
// this batch, which are in memory.
//
// It returns the previous key for watchers, if that is in memory. For them it is the key at the
// previous revision. If a key changes twice in one revision, watchers ask for it.
func (t *WriteTxn) previous(head mvcc.Item, row *kinetable.Row) *mvccpb.KeyValue {
	row.PrevID = head.ID
	kv := t.kv(head.ID)
	if kv == nil {
		row.FetchOld = true
		return nil
	}
	row.OldValue = kv.Value
	if head.Mod > t.begin {
		return nil
	}
	return kv
}

func (t *WriteTxn) append(c mvcc.Change, row kinetable.Row, event watch.Event) {
	t.q.Keys.Index.Append(c)
	event.ID, row.Attempt = c.ID, t.op.attempt
	t.b.rows = append(t.b.rows, row)
	if c.Deleted {
		t.b.kvs = append(t.b.kvs, nil)
	} else {
		t.b.kvs = append(t.b.kvs, event.Kv)
	}
	t.b.bytes += len(row.Key) + len(row.Value) + len(row.OldValue)
	t.q.cost += diskspace.RowCost(row.Key, len(row.Value)+len(row.OldValue))
	t.events = append(t.events, event)
	t.changes++
	t.wrote = true
}

// end adds the operation's events to the batch, as one commit.
func (t *WriteTxn) end() {
	if t.changes > 0 {
		t.b.commits = append(t.b.commits, watch.Commit{Revision: t.begin + 1, Events: t.events})
	}
}

// SaveLease stores a lease with the batch.
func (t *WriteTxn) SaveLease(l lease.Lease) {
	row := kinetable.LeaseRow(l)
	t.lease(l.ID, &row)
}

// DropLease removes a stored lease with the batch.
func (t *WriteTxn) DropLease(id int64) { t.lease(id, nil) }

func (t *WriteTxn) lease(id int64, row *kinetable.LeaseRow) {
	if t.b.leases == nil {
		t.b.leases = map[int64]*kinetable.LeaseRow{}
	}
	t.b.leases[id] = row
	t.wrote = true
}

// SetAccess stores access control with the batch. The next operation already sees it.
func (t *WriteTxn) SetAccess(s *auth.State) error {
	wire, err := s.Marshal()
	if err != nil {
		return status.Error(codes.Internal, "etcdserver: "+err.Error())
	}
	t.q.access, t.b.access, t.b.accessWire = s, s, wire
	t.wrote = true
	return nil
}

// Compact sets the compacted revision with the batch.
func (t *WriteTxn) Compact(revision int64) {
	t.q.compacted = revision
	t.b.compacted, t.b.compactedID = revision, t.q.Keys.CompactedRow(revision)
	t.wrote = true
}

// Header returns the response header after the changes so far. The endpoint adds the rest.
func (t *WriteTxn) Header() *pb.ResponseHeader { return &pb.ResponseHeader{Revision: t.Revision()} }

// Access returns access control as this operation sees it, durable or not.
func (t *WriteTxn) Access() *auth.State { return t.q.access }

// Compacted returns the compacted revision as this operation sees it, durable or not.
func (t *WriteTxn) Compacted() int64 { return t.q.compacted }
