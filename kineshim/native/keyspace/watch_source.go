package keyspace

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/watch"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// watchSource provides what the hub doesn't have in memory.
type watchSource struct{ k *Keyspace }

// Compacted returns the compacted revision.
func (s watchSource) Compacted() int64 { return s.k.Compacted() }

// NextChange searches the index, which has the rows that can be read.
func (s watchSource) NextChange(span mvcc.Span, from, upto int64) int64 {
	release := s.k.Hold()
	defer release()
	if from < s.k.Compacted() {
		return from
	}
	return s.k.Index.NextChange(span, from, upto)
}

// Size returns the length of a key's value at a revision; 0 if it has none.
func (s watchSource) Size(at watch.KeyAt) int {
	i, _ := s.k.Index.Get(at.Key, at.Revision)
	return int(i.Size)
}

// Previous returns keys as they were at revisions; nil for those that didn't exist or whose
// revision is compacted.
func (s watchSource) Previous(ctx context.Context, wanted []watch.KeyAt) ([]*mvccpb.KeyValue, error) {
	k := s.k
	release := k.Hold()
	defer release()
	compacted := k.Compacted()
	found := make([]*mvccpb.KeyValue, len(wanted))
	var items []mvcc.Item
	var places []int
	for n, w := range wanted {
		if w.Revision < compacted {
			continue
		}
		if i, ok := k.Index.Get(w.Key, w.Revision); ok {
			items, places = append(items, i), append(places, n)
		}
	}
	if len(items) == 0 {
		return found, nil
	}
	kvs, err := s.valuesInTurn(ctx, items)
	if err == nil {
		for n, kv := range kvs {
			found[places[n]] = kv
		}
		if len(kvs) < len(items) {
			found = found[:places[len(kvs)]]
		}
		return found, nil
	}
	if TableUnreadable(err) {
		first := places[0]
		kv := k.Cached(items[0].ID)
		if kv == nil && k.ask != nil {
			kv = s.askPrevious(ctx, items[0], wanted[first].Revision)
		}
		if kv != nil {
			found[first] = kv
			return found[:first+1], nil
		}
	}
	return nil, retryable(err)
}

// valuesInTurn returns the values of the first items, at least one, for one caller at a time. Many
// streams want the previous values of the same events; later callers find them in the cache.
func (s watchSource) valuesInTurn(ctx context.Context, items []mvcc.Item) ([]*mvccpb.KeyValue, error) {
	k := s.k
	select {
	case k.previousTurn <- struct{}{}:
		defer func() { <-k.previousTurn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return k.Values(ctx, items[:fitting(items, true, watch.PageBytes)])
}

// askPreviousTimeout limits one request to the primary.
const askPreviousTimeout = 5 * time.Second

// askPrevious asks the primary for a key that this node's PostgreSQL can't read at the moment, for
// example while it is being rebuilt. Otherwise a single event whose previous value isn't in memory
// would block its whole stream. It returns nil if the primary didn't answer.
func (s watchSource) askPrevious(ctx context.Context, i mvcc.Item, at int64) *mvccpb.KeyValue {
	k := s.k
	ctx, cancel := context.WithTimeout(ctx, askPreviousTimeout)
	defer cancel()
	r, err := k.ask(ctx, &pb.RangeRequest{Key: []byte(i.Key), Revision: at})
	if err != nil || len(r.Kvs) != 1 || r.Kvs[0].ModRevision != i.Mod {
		return nil
	}
	return r.Kvs[0]
}

// History reads commits from the table. It returns a commit whole or not at all.
func (s watchSource) History(ctx context.Context, after, upto int64, limit int) ([]watch.Commit, bool, error) {
	k := s.k
	release := k.Hold()
	defer release()
	if after+1 < k.Compacted() {
		return nil, false, rpctypes.ErrGRPCCompacted
	}
	from, to := k.Index.LastID(after), k.Index.LastID(upto)
	page := kinetable.Page{Rows: limit, Bytes: watch.PageBytes}
	var rows []kinetable.HistoryRow
	for {
		table := k.Table()
		next, more, compacted, err := k.HistoryPage(ctx, table, from, to, page)
		if err != nil {
			return nil, false, retryable(table.Fail(ctx, err))
		}
		compacted = max(compacted, k.Compacted())
		if after+1 < compacted {
			// Rows may be missing. Once this keyspace learns of the compaction, it reports that as
			// etcd does.
			return nil, false, fmt.Errorf("%w: %w", watch.ErrNotNow, rpctypes.ErrGRPCCompacted)
		}
		if len(rows) > 0 {
			// One commit fills more than a page. Its old values could be of any size, so the hub reads
			// them later, within the memory budget.
			for n := range next {
				next[n].OldValue, next[n].OldOmitted = nil, true
			}
		}
		rows = append(rows, next...)
		if !more || rows[len(rows)-1].ID == to {
			return s.commits(rows, compacted), false, nil
		}
		last := rows[len(rows)-1]
		if rows[0].Revision != last.Revision {
			whole := slices.IndexFunc(rows, func(r kinetable.HistoryRow) bool { return r.Revision == last.Revision })
			return s.commits(rows[:whole], compacted), true, nil // the last commit may be incomplete
		}
		from = last.ID
	}
}

// retryable marks errors after which the table can be read again, by this engine or the next.
func retryable(err error) error {
	if TableUnreadable(err) {
		return fmt.Errorf("%w: %w", watch.ErrNotNow, err)
	}
	return err
}

// commits groups rows by their revision.
func (s watchSource) commits(rows []kinetable.HistoryRow, compacted int64) []watch.Commit {
	var commits []watch.Commit
	newest := map[string]int64{} // rows of the compacted revision
	for _, r := range rows {
		if r.Revision == compacted {
			newest[r.Key] = r.ID
		}
	}
	for _, r := range rows {
		if r.Revision == compacted && r.ID != newest[r.Key] {
			continue // changed again in the compacted revision, so this row is garbage
		}
		if n := len(commits); n == 0 || commits[n-1].Revision != r.Revision {
			commits = append(commits, watch.Commit{Revision: r.Revision})
		}
		last := &commits[len(commits)-1]
		last.Events = append(last.Events, s.event(r, compacted))
	}
	return commits
}

// event converts a row. The index provides what plain kine doesn't store in its rows.
func (s watchSource) event(r kinetable.HistoryRow, compacted int64) watch.Event {
	index := s.k.Index
	event := watch.Event{ID: r.ID, Deleted: r.Deleted}
	if r.Deleted {
		event.Kv = &mvccpb.KeyValue{Key: []byte(r.Key), ModRevision: r.Revision}
	} else {
		i, ok := index.Get(r.Key, r.Revision)
		if !ok || i.ID != r.ID { // the key changed again in the same revision
			i = mvcc.Item{
				Key: r.Key, ID: r.ID, Mod: r.Revision, Create: r.CreateRevision, Version: max(r.Version, 1), Lease: r.Lease,
			}
			if r.Created {
				i.Create = r.Revision
			}
		}
		event.Kv = keyValue(i, r.Value)
	}
	if before := r.Revision - 1; !r.Created && !r.OldOmitted && before >= compacted {
		// If the key changed twice in the revision, the row's old value is the wrong one, and the
		// hub asks for the right one, as it does for an omitted one.
		if i, ok := index.Get(r.Key, before); ok && i.ID == r.PrevID {
			event.Prev, event.PrevID = keyValue(i, r.OldValue), i.ID
		}
	}
	return event
}

// WatchSource returns the source of the events that the hub doesn't have in memory.
func (k *Keyspace) WatchSource() watch.Source { return watchSource{k} }
