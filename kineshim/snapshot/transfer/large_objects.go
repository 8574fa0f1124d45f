package transfer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sort"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/internal/config"
	"kineshim/kineshim/snapshot"
)

const (
	// largeFrom is the minimum size of the objects to track. Kubernetes doesn't run with a lower
	// limit.
	largeFrom = 64 << 10
	// updateOverhead is what an update by Kubernetes needs besides the value and three copies of the
	// key.
	updateOverhead = 64
)

// LargeObjects are the objects that may exceed a cluster's limit for requests.
type LargeObjects []LargeObject

// LargeObject is a key, and the size of its value.
type LargeObject struct {
	Key   string
	Bytes int
}

// RequestBytes returns the size of Kubernetes' request to update the object.
func (o LargeObject) RequestBytes() int { return o.Bytes + 3*len(o.Key) + updateOverhead }

func (l *LargeObjects) add(r snapshot.Row) {
	if o := (LargeObject{Key: r.Key, Bytes: len(r.Value)}); o.RequestBytes() >= largeFrom {
		*l = append(*l, o)
	}
}

// Oversize returns the objects that the node would refuse to update, the largest first. kv is nil if
// the node is unreachable. timeout is for each request.
func (l LargeObjects) Oversize(ctx context.Context, kv etcdserverpb.KVClient, timeout time.Duration) LargeObjects {
	slices.SortStableFunc(l, func(x, y LargeObject) int { return cmp.Compare(y.RequestBytes(), x.RequestBytes()) })
	return l[:sort.Search(len(l), func(i int) bool { return acceptsUpdate(ctx, kv, timeout, l[i]) })]
}

// acceptsUpdate reports whether the node would accept an update of the object. No API returns the
// limit, so it sends a transaction of that size whose condition is never true. Without a response,
// it assumes the default.
func acceptsUpdate(ctx context.Context, kv etcdserverpb.KVClient, timeout time.Duration, o LargeObject) bool {
	byDefault := o.RequestBytes() <= config.DefaultMaxRequestBytes
	if kv == nil {
		return byDefault
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	key := []byte(o.Key)
	_, err := kv.Txn(ctx, &etcdserverpb.TxnRequest{
		Compare: []*etcdserverpb.Compare{{
			Key: key, Target: etcdserverpb.Compare_MOD, TargetUnion: &etcdserverpb.Compare_ModRevision{ModRevision: -1},
		}},
		Success: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestPut{
			RequestPut: &etcdserverpb.PutRequest{Key: key, Value: make([]byte, o.Bytes)},
		}}},
		Failure: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestRange{
			RequestRange: &etcdserverpb.RangeRequest{Key: key, CountOnly: true},
		}}},
	})
	switch refusal := rpctypes.Error(err); {
	case err == nil:
		return true
	case errors.Is(refusal, rpctypes.ErrRequestTooLarge),
		status.Code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max"):
		return false
	}
	return byDefault
}

// LargeObjects reads all of the data. It reports its progress in bytes.
func (data Data) LargeObjects(ctx context.Context, progress func(read int64)) (LargeObjects, error) {
	reader, stop := data.Pipe(ctx)
	defer stop()
	in, err := snapshot.NewReader(reader)
	if err != nil {
		return nil, err
	}

	var large LargeObjects
	for {
		rec, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return large, nil
		case err != nil:
			return nil, err
		case rec.Row != nil:
			large.add(*rec.Row)
			progress(in.Read())
		}
	}
}
