package keyspace

import (
	"context"
	"encoding/binary"
	"hash"
	"hash/crc32"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/watch"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// hashRows limits the rows that a hash holds in memory, and watch.PageBytes their size.
	hashRows = 128
	// hashBytes allows for the last row of a page, which may exceed the page's size.
	hashBytes = 2 * watch.PageBytes
)

// HashKV implements etcd's HashKV. compacted is the table's compacted revision if that may be ahead
// of the keyspace's.
func (k *Keyspace) HashKV(ctx context.Context, r *pb.HashKVRequest, compacted int64) (*pb.HashKVResponse, error) {
	if err := membudget.Claim(ctx, hashBytes); err != nil {
		return nil, err
	}
	release := k.Hold()
	defer release()
	v := k.Latest()
	if compacted > 0 {
		v.compacted = max(v.compacted, compacted)
	}
	if err := v.check(r.Revision); err != nil {
		return nil, err
	}
	if r.Revision != 0 {
		v.at = r.Revision
	}
	h := newHasher()
	if r.Revision >= 0 { // in etcd, a negative revision is empty
		table := k.Table()
		err := h.hashKept(ctx, table, v)
		if err == nil {
			err = h.hashHistory(ctx, table, v)
		}
		if err != nil {
			return nil, table.Fail(ctx, err)
		}
	}
	return &pb.HashKVResponse{
		Header: &pb.ResponseHeader{Revision: k.Committed()}, Hash: h.sum.Sum32(), CompactRevision: v.compacted,
		HashRevision: v.at,
	}, nil
}

// hashKept adds, in key order, the keys that exist at the view's revision and are no newer than its
// compacted one. Other keys that existed at the compaction may or may not be in the table.
func (h *hasher) hashKept(ctx context.Context, table TableReader, v View) error {
	var items []mvcc.Item
	var ids []int64
	var err error
	flush := func() bool {
		n := 0
		err = table.Rows(ctx, ids, func(r kinetable.HistoryRow) error {
			h.add(stored(keyValue(items[n], r.Value), r.LoadedRow), r.Deleted)
			n++
			return nil
		})
		items, ids = items[:0], ids[:0]
		return err == nil
	}
	v.k.Index.Ascend(mvcc.Span{Open: true}, v.at, func(i mvcc.Item) bool {
		if i.Mod <= v.compacted {
			items, ids = append(items, i), append(ids, i.ID)
		}
		return len(ids) < fetchAtOnce || flush()
	})
	if err == nil && len(ids) > 0 {
		flush()
	}
	return err
}

// stored overwrites kv with the contents of its row. The index provides what plain kine doesn't
// store in its rows.
func stored(kv *mvccpb.KeyValue, r kinetable.LoadedRow) *mvccpb.KeyValue {
	kv.Key, kv.ModRevision = []byte(r.Key), r.Revision
	if r.Version != 0 {
		kv.Version = r.Version
	}
	if r.Lease != 0 || r.TTL == 0 {
		kv.Lease = r.Lease
	}
	return kv
}

// hashHistory adds all changes after the compacted revision up to the view's, in order.
func (h *hasher) hashHistory(ctx context.Context, table TableReader, v View) error {
	after := max(v.compacted, 0)
	from, to := v.k.Index.LastID(after), v.k.Index.LastID(v.at)
	page := kinetable.Page{Rows: hashRows, Bytes: watch.PageBytes}
	for from < to {
		rows, more, compacted, err := v.k.HistoryPage(ctx, table, from, to, page)
		if err != nil {
			return err
		}
		if compacted > after {
			return ErrCompactedMeanwhile
		}
		n := 0
		for _, c := range (watchSource{v.k}).commits(rows, v.compacted) {
			for _, event := range c.Events {
				for rows[n].ID != event.ID {
					n++
				}
				if !event.Deleted {
					stored(event.Kv, rows[n].LoadedRow)
				}
				h.add(event.Kv, event.Deleted)
			}
		}
		if !more || len(rows) == 0 {
			return nil
		}
		from = rows[len(rows)-1].ID
	}
	return nil
}

// hasher computes a CRC-32C, as etcd does, over changes whose fields are length-prefixed.
type hasher struct {
	sum hash.Hash32
	buf []byte // reused
}

func newHasher() *hasher { return &hasher{sum: crc32.New(crc32.MakeTable(crc32.Castagnoli))} }

// add adds a change. Row IDs aren't included: they belong to the table.
func (h *hasher) add(kv *mvccpb.KeyValue, deleted bool) {
	b := h.buf[:0]
	for _, n := range []int64{
		kv.ModRevision, kv.CreateRevision, kv.Version, kv.Lease, int64(len(kv.Key)), int64(len(kv.Value)),
	} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	if deleted {
		b = append(b, 1)
	} else {
		b = append(b, 0)
	}
	b = append(b, kv.Key...)
	h.buf = b
	h.sum.Write(b)
	h.sum.Write(kv.Value)
}
