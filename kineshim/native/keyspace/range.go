package keyspace

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/mvcc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Range reads at the committed revision or an older one. The request has been validated. A page in
// key order that could never fit into memory is cut short.
func (k *Keyspace) Range(ctx context.Context, r *pb.RangeRequest) (response *pb.RangeResponse, err error) {
	err = membudget.Build(ctx, func(m *membudget.Meter) error {
		release := k.Hold()
		defer release()
		found, err := k.Latest().find(r, m, r.Limit > 0 && r.SortTarget == pb.RangeRequest_KEY)
		if err != nil {
			return err
		}
		response = found.Response
		return k.Fill(ctx, found)
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}

// gathersAll reports whether all keys of a range must be collected, regardless of its limit.
func gathersAll(r *pb.RangeRequest) bool {
	return r.Limit <= 0 || filtered(r) || engine.Reorders(r)
}

// RangeResult is a range whose keys have been looked up, but not their values.
type RangeResult struct {
	request  *pb.RangeRequest
	Response *pb.RangeResponse
	items    []mvcc.Item
}

// Find looks up the keys of a range, and adds the response's memory to m. The response then lacks
// only the values and, if they are sorted by value, the limit.
func (v View) Find(r *pb.RangeRequest, m *membudget.Meter) (RangeResult, error) {
	return v.find(r, m, false)
}

func (v View) find(r *pb.RangeRequest, m *membudget.Meter, mayShorten bool) (RangeResult, error) {
	if err := v.check(r.Revision); err != nil {
		return RangeResult{}, err
	}
	if r.Revision > 0 {
		v.at, v.Hidden = r.Revision, nil
	}
	span := mvcc.SpanOf(r.Key, r.RangeEnd)
	found := RangeResult{request: r, Response: &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: v.now}}}
	if r.CountOnly {
		found.Response.Count = v.Count(span)
		return found, nil
	}
	whole, limit := gathersAll(r), r.Limit
	if _, single := span.Single(); !single {
		n := v.Count(span)
		if !whole && mayShorten {
			limit = min(limit, m.Left()/(ItemBytes+keyValueBytes)) // more keys can't fit, even without values
		}
		if !whole && n > limit {
			n = limit + 1
		}
		if err := m.Add(n * ItemBytes); err != nil {
			return RangeResult{}, err
		}
		found.items = make([]mvcc.Item, 0, n)
	}
	v.Each(span, func(i mvcc.Item) bool {
		found.items = append(found.items, i)
		return whole || int64(len(found.items)) <= limit
	})
	found.Response.Count = int64(len(found.items))
	if !whole && found.Response.Count > limit {
		found.Response.Count = v.Count(span)
	}
	if filtered(r) {
		found.items = slices.DeleteFunc(found.items, func(i mvcc.Item) bool { return excluded(r, i) })
	}
	if order := sortOrder(r); order != pb.RangeRequest_NONE && r.SortTarget != pb.RangeRequest_VALUE {
		sortItems(found.items, r.SortTarget, order)
	}
	if r.SortTarget != pb.RangeRequest_VALUE {
		found.items = cut(found.items, limit, found.Response)
	}
	withValues := !r.KeysOnly || r.SortTarget == pb.RangeRequest_VALUE
	cost := Cost(found.items, withValues)
	if mayShorten && cost > m.Left() {
		found.items = cut(found.items, fitting(found.items, withValues, m.Left()/shortPageShare), found.Response)
		cost = Cost(found.items, withValues)
	}
	return found, m.Add(cost)
}

func cut[T any](items []T, limit int64, response *pb.RangeResponse) []T {
	if limit > 0 && int64(len(items)) > limit {
		response.More = true
		return items[:limit]
	}
	return items
}

// Fill loads the values of a range.
func (k *Keyspace) Fill(ctx context.Context, f RangeResult) error {
	if f.request.KeysOnly && f.request.SortTarget != pb.RangeRequest_VALUE {
		f.Response.Kvs = make([]*mvccpb.KeyValue, len(f.items))
		for n, i := range f.items {
			f.Response.Kvs[n] = keyValue(i, nil)
		}
		return nil
	}
	if len(f.items) == 0 {
		return nil
	}
	kvs, err := k.Values(ctx, f.items)
	if err != nil {
		return err
	}
	if f.request.SortTarget == pb.RangeRequest_VALUE {
		sortValues(kvs, sortOrder(f.request))
		kvs = cut(kvs, f.request.Limit, f.Response)
	}
	if f.request.KeysOnly {
		for n, kv := range kvs {
			// A copy, since the original is in the cache.
			kvs[n] = &mvccpb.KeyValue{
				Key: kv.Key, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: kv.Lease,
			}
		}
	}
	f.Response.Kvs = kvs
	return nil
}

func filtered(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

func excluded(r *pb.RangeRequest, i mvcc.Item) bool {
	return r.MaxModRevision != 0 && i.Mod > r.MaxModRevision || r.MinModRevision != 0 && i.Mod < r.MinModRevision ||
		r.MaxCreateRevision != 0 && i.Create > r.MaxCreateRevision ||
		r.MinCreateRevision != 0 && i.Create < r.MinCreateRevision
}

// sortOrder returns the order that still has to be applied. Keys come in ascending order. Any other
// sort target is ascending unless the request says otherwise, as in etcd's executeRange.
func sortOrder(r *pb.RangeRequest) pb.RangeRequest_SortOrder {
	switch {
	case r.SortTarget != pb.RangeRequest_KEY && r.SortOrder == pb.RangeRequest_NONE:
		return pb.RangeRequest_ASCEND
	case r.SortTarget == pb.RangeRequest_KEY && r.SortOrder == pb.RangeRequest_ASCEND:
		return pb.RangeRequest_NONE
	}
	return r.SortOrder
}

// sortItems sorts stably: equal items stay in key order.
func sortItems(items []mvcc.Item, target pb.RangeRequest_SortTarget, order pb.RangeRequest_SortOrder) {
	by := func(a, b mvcc.Item) int { return cmp.Compare(a.Key, b.Key) }
	switch target {
	case pb.RangeRequest_VERSION:
		by = func(a, b mvcc.Item) int { return cmp.Compare(a.Version, b.Version) }
	case pb.RangeRequest_CREATE:
		by = func(a, b mvcc.Item) int { return cmp.Compare(a.Create, b.Create) }
	case pb.RangeRequest_MOD:
		by = func(a, b mvcc.Item) int { return cmp.Compare(a.Mod, b.Mod) }
	}
	slices.SortStableFunc(items, ordered(order, by))
}

func sortValues(kvs []*mvccpb.KeyValue, order pb.RangeRequest_SortOrder) {
	slices.SortStableFunc(kvs, ordered(order, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Value, b.Value) }))
}

func ordered[T any](order pb.RangeRequest_SortOrder, by func(a, b T) int) func(a, b T) int {
	if order == pb.RangeRequest_DESCEND {
		return func(a, b T) int { return by(b, a) }
	}
	return by
}
