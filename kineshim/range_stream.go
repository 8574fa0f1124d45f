package kineshim

import (
	"bytes"
	"context"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/wire"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// firstPart is the number of keys in the first part of a RangeStream, as in etcd. A small result
	// then needs one read.
	firstPart = 10
	// partBytes is the target size of later parts.
	partBytes = engine.DefaultMaxRequestBytes
)

// rangeStream serves a RangeStream in parts, so that a result of any size needs little memory. Each
// part is an ordinary Range at the revision of the first. It therefore has the guarantees of a
// Range on both nodes, and the stream survives a failover.
func (d *dispatcher) rangeStream(ss grpc.ServerStream) error {
	r := new(etcdserverpb.RangeRequest)
	if err := ss.RecvMsg(r); err != nil {
		return err
	}
	if err := checkRangeStream(r); err != nil {
		return err
	}
	limit, revision, sent := r.Limit, int64(0), int64(0)
	r.Limit = firstPart
	// A Range sorts by its sort target even without a sort order. Each part would too, and the next
	// would start at the wrong key. (etcd returns a wrong count and omits keys in that case.)
	r.SortTarget = etcdserverpb.RangeRequest_KEY
	for {
		if limit > 0 {
			r.Limit = min(r.Limit, limit-sent)
		}
		part, err := d.rangePart(ss.Context(), r)
		if err != nil {
			return err
		}
		if revision == 0 {
			revision = part.Header.GetRevision()
		}
		size := proto.Size(part)
		sent += int64(len(part.Kvs))
		last := !part.More || len(part.Kvs) == 0 || limit > 0 && sent >= limit
		if last {
			part.Header.Revision = revision
			part.Count += sent - int64(len(part.Kvs))
		} else {
			r.Key = append(bytes.Clone(part.Kvs[len(part.Kvs)-1].Key), 0)
			part = &etcdserverpb.RangeResponse{Kvs: part.Kvs}
		}
		if err := ss.SendMsg(&etcdserverpb.RangeStreamResponse{RangeResponse: part}); err != nil || last {
			return err
		}
		if r.Revision <= 0 {
			r.Revision = revision
		}
		switch {
		case size < partBytes/2:
			r.Limit *= 2
		case size > partBytes*2:
			r.Limit = max(r.Limit/2, 1)
		}
	}
}

// checkRangeStream rejects what etcd rejects. Only key order can be produced in parts.
func checkRangeStream(r *etcdserverpb.RangeRequest) error {
	if err := engine.CheckRange(r); err != nil {
		return err
	}
	if engine.Reorders(r) {
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	}
	if r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0 {
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	return nil
}

// rangePart reads one part.
func (d *dispatcher) rangePart(ctx context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	c := d.newCall(r, engine.RangeMethod)
	response, err := d.serveClient(ctx, &c)
	if err != nil {
		return nil, err
	}
	if f, forwarded := response.(*wire.Frame); forwarded {
		response := new(etcdserverpb.RangeResponse)
		return response, f.Decode(response)
	}
	return response.(*etcdserverpb.RangeResponse), nil
}
