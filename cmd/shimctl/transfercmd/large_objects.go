package transfercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/bytesize"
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
	// shownObjects is how many oversized objects are listed.
	shownObjects = 50
)

// largeObjects are the objects that may exceed a cluster's limit for requests.
type largeObjects []largeObject

type largeObject struct {
	key   string
	bytes int // of the value
}

func (o largeObject) requestBytes() int { return o.bytes + 3*len(o.key) + updateOverhead }

func (l *largeObjects) add(r snapshot.Row) {
	if o := (largeObject{key: r.Key, bytes: len(r.Value)}); o.requestBytes() >= largeFrom {
		*l = append(*l, o)
	}
}

// oversizeWarning names the objects that the node would refuse to update; "" if there are none. n
// may be nil.
func oversizeWarning(ctx context.Context, a *command.App, n *client.Node, l largeObjects) string {
	slices.SortStableFunc(l, func(x, y largeObject) int { return cmp.Compare(y.requestBytes(), x.requestBytes()) })
	l = l[:sort.Search(len(l), func(i int) bool { return acceptsUpdate(ctx, a, n, l[i]) })]
	if len(l) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\nWarning: objects that are too large to be updated, even to remove a finalizer: %d\n", len(l))
	for _, o := range l[:min(len(l), shownObjects)] {
		fmt.Fprintf(&b, "  %q  %s\n", o.key, bytesize.Format(o.bytes))
	}
	if len(l) > shownObjects {
		fmt.Fprintf(&b, "  and %d smaller ones\n", len(l)-shownObjects)
	}
	const step = 1 << 20 // rounding up leaves headroom
	fmt.Fprintf(&b, "Set native.max_request_bytes to %d in kineshim.yaml on both servers, and once the cluster\n"+
		"is healthy, run: sudo shimctl maintenance restart\n", (l[0].requestBytes()/step+1)*step)
	return b.String()
}

// acceptsUpdate reports whether the node would accept an update of the object. No API returns the
// limit, so it sends a transaction of that size whose condition is never true. Without a response,
// it assumes the default.
func acceptsUpdate(ctx context.Context, a *command.App, n *client.Node, o largeObject) bool {
	byDefault := o.requestBytes() <= config.DefaultMaxRequestBytes
	if n == nil {
		return byDefault
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	key := []byte(o.key)
	_, err := etcdserverpb.NewKVClient(n.Conn).Txn(ctx, &etcdserverpb.TxnRequest{
		Compare: []*etcdserverpb.Compare{{
			Key: key, Target: etcdserverpb.Compare_MOD, TargetUnion: &etcdserverpb.Compare_ModRevision{ModRevision: -1},
		}},
		Success: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestPut{
			RequestPut: &etcdserverpb.PutRequest{Key: key, Value: make([]byte, o.bytes)},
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
