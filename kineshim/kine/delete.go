package kine

import (
	"context"

	"kineshim/kineshim/engine"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// getAndDelete serves the transaction that reads a key and deletes it without a compare. kine's
// response lacks the result of the read, and it doesn't retry after a concurrent write.
func (e *kineEngine) getAndDelete(
	ctx context.Context, r *etcdserverpb.DeleteRangeRequest,
) (*etcdserverpb.TxnResponse, error) {
	for range maxAttempts {
		revision, old, err := e.backend.Get(ctx, string(r.Key), 0, false)
		if err != nil {
			return nil, err
		}
		if old == nil {
			return getAndDeleteResponse(r, revision, nil), nil
		}
		revision, _, done, err := e.backend.Delete(ctx, old.Key, old.ModRevision)
		if err != nil {
			return nil, err
		}
		if done {
			return getAndDeleteResponse(r, revision, []*mvccpb.KeyValue{toKV(old)}), nil
		}
	}
	return nil, engine.Unavailable(tooManyWriters)
}

func getAndDeleteResponse(
	r *etcdserverpb.DeleteRangeRequest, revision int64, found []*mvccpb.KeyValue,
) *etcdserverpb.TxnResponse {
	h := &etcdserverpb.ResponseHeader{Revision: revision}
	deleted := &etcdserverpb.DeleteRangeResponse{Header: h, Deleted: int64(len(found))}
	if r.PrevKv {
		deleted.PrevKvs = found
	}
	return &etcdserverpb.TxnResponse{Header: h, Succeeded: true, Responses: []*etcdserverpb.ResponseOp{
		foundOp(h, found),
		{Response: &etcdserverpb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deleted}},
	}}
}
