package keyspace

import (
	"context"
	"errors"
	"slices"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// fetchAtOnce limits the values of one query, and so its memory on both sides.
const fetchAtOnce = 1000

// View is the keyspace at a revision.
type View struct {
	k *Keyspace
	// at is the revision that the view shows, now the one in response headers, and compacted the
	// one below which nothing may be read.
	at, now, compacted int64
	// Known returns values that are in memory.
	Known func(id int64) *mvccpb.KeyValue
	// Hidden lists spans that Each skips, to predict what a transaction reads after its deletes.
	Hidden []mvcc.Span
}

// Latest returns the committed keyspace. The caller holds the rows.
func (k *Keyspace) Latest() View {
	// compacted must never be ahead of committed. The order of these two reads, and of the stores
	// when a batch becomes durable, ensures that.
	compacted := k.Compacted()
	now := k.Committed()
	return k.At(now, compacted, k.Cached)
}

// At returns a view of a revision, committed or not. known returns the values that are in memory.
func (k *Keyspace) At(revision, compacted int64, known func(id int64) *mvccpb.KeyValue) View {
	return View{k: k, at: revision, now: revision, compacted: compacted, Known: known}
}

// Cached returns the value of a row if it is in the cache, and otherwise nil.
func (k *Keyspace) Cached(id int64) *mvccpb.KeyValue {
	kv, _ := k.Cache.Get(id)
	return kv
}

// check returns etcd's error if a range can't be read at the revision. 0 and below are the newest.
func (v View) check(revision int64) error {
	switch {
	case revision > v.now:
		return rpctypes.ErrGRPCFutureRev
	case revision > 0 && revision < v.compacted:
		return rpctypes.ErrGRPCCompacted
	}
	return nil
}

// CheckInTxn is check for a range in a transaction, where in etcd only 0 is the newest.
func (v View) CheckInTxn(revision int64) error {
	if revision < 0 && revision < v.compacted {
		return rpctypes.ErrGRPCCompacted
	}
	return v.check(revision)
}

// Revision returns the revision that the view shows.
func (v View) Revision() int64 { return v.at }

// Get returns a key if it exists.
func (v View) Get(key string) (mvcc.Item, bool) { return v.k.Index.Get(key, v.at) }

// Each calls f for the existing keys of the span, in order, until it returns false.
func (v View) Each(s mvcc.Span, f func(mvcc.Item) bool) {
	if hidden, visit := v.Hidden, f; len(hidden) > 0 {
		f = func(i mvcc.Item) bool {
			return slices.ContainsFunc(hidden, func(s mvcc.Span) bool { return s.Contains(i.Key) }) || visit(i)
		}
	}
	if key, ok := s.Single(); ok {
		if i, ok := v.Get(key); ok {
			f(i)
		}
		return
	}
	v.k.Index.Ascend(s, v.at, f)
}

// All returns the existing keys of the span in order.
func (v View) All(s mvcc.Span) []mvcc.Item {
	var items []mvcc.Item
	v.Each(s, func(i mvcc.Item) bool {
		items = append(items, i)
		return true
	})
	return items
}

// Count returns the number of existing keys in the span.
func (v View) Count(s mvcc.Span) int64 {
	if key, ok := s.Single(); ok {
		if _, ok := v.Get(key); ok {
			return 1
		}
		return 0
	}
	return v.k.Index.Count(s, v.at)
}

// keyValue returns the item with a value.
func keyValue(i mvcc.Item, value []byte) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key: []byte(i.Key), Value: value, CreateRevision: i.Create, ModRevision: i.Mod, Version: i.Version, Lease: i.Lease,
	}
}

// Values returns all items with their values, in order, from memory or the table, or an error. The
// caller must hold the rows since before it looked up the items, and have the memory: see Cost.
func (k *Keyspace) Values(ctx context.Context, items []mvcc.Item) ([]*mvccpb.KeyValue, error) {
	kvs := make([]*mvccpb.KeyValue, len(items))
	var ids []int64
	var missing map[int64]int
	for n, i := range items {
		kv, ok := k.Cache.Get(i.ID)
		if !ok {
			if missing == nil {
				missing = map[int64]int{}
			}
			missing[i.ID] = n
			ids = append(ids, i.ID)
			continue
		}
		kvs[n] = kv
	}
	for part := range slices.Chunk(ids, fetchAtOnce) {
		table := k.Table()
		err := table.Values(ctx, part, func(id int64, value []byte) error {
			at := missing[id]
			kvs[at] = keyValue(items[at], value)
			k.Cache.Add(id, kvs[at])
			return nil
		})
		if err != nil {
			if k.lacksOutdated(err, items, missing) {
				err = ErrCompactedMeanwhile
			}
			return nil, table.Fail(ctx, err)
		}
	}
	for n, kv := range kvs {
		if kv == nil { // the item is in the list twice
			kvs[n] = kvs[missing[items[n].ID]]
		}
	}
	return kvs, nil
}

// lacksOutdated reports whether the row that Values didn't find is needed only below the compacted
// revision. The primary deletes such rows regardless of readers on the standby, and this node may
// have become the primary since they began.
func (k *Keyspace) lacksOutdated(err error, items []mvcc.Item, places map[int64]int) bool {
	var lacks *kinetable.MissingError
	if !errors.As(err, &lacks) {
		return false
	}
	i, compacted := items[places[lacks.ID]], k.Compacted()
	now, exists := k.Index.Get(i.Key, compacted)
	return i.Mod <= compacted && (!exists || now.ID != i.ID)
}
