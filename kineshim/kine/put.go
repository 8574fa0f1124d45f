package kine

import (
	"context"

	"kineshim/kineshim/engine"

	"github.com/k3s-io/kine/pkg/server"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// maxAttempts limits an unconditional write that races with other writers of its key.
const maxAttempts = 64

const tooManyWriters = "too many concurrent writes to this key; nothing was written"

// Put stores a value unconditionally. kine's Put reads the key, updates it, and reports a lost race
// as success, which loses acknowledged writes. This one retries.
func (e *kineEngine) Put(
	ctx context.Context, c *engine.Call, r *etcdserverpb.PutRequest,
) (*etcdserverpb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	response, err := callKine(ctx, e, c, func() (*etcdserverpb.PutResponse, error) { return e.put(ctx, r) })
	if err != nil {
		return nil, err
	}
	e.ack(response.Header)
	return response, nil
}

func (e *kineEngine) put(ctx context.Context, r *etcdserverpb.PutRequest) (*etcdserverpb.PutResponse, error) {
	key := string(r.Key)
	for range maxAttempts {
		revision, err := e.backend.Create(ctx, key, r.Value, r.Lease)
		if err == nil {
			return putResponse(revision, nil), nil
		}
		if err != server.ErrKeyExists {
			return nil, err
		}
		_, old, err := e.backend.Get(ctx, key, 0, false)
		if err != nil {
			return nil, err
		}
		if old == nil {
			continue // deleted meanwhile
		}
		revision, _, done, err := e.backend.Update(ctx, key, r.Value, old.ModRevision, r.Lease)
		if err != nil {
			return nil, err
		}
		if done {
			if !r.PrevKv {
				old = nil
			}
			return putResponse(revision, old), nil
		}
	}
	return nil, engine.Unavailable(tooManyWriters)
}

func putResponse(revision int64, old *server.KeyValue) *etcdserverpb.PutResponse {
	response := &etcdserverpb.PutResponse{Header: &etcdserverpb.ResponseHeader{Revision: revision}}
	if old != nil {
		response.PrevKv = toKV(old)
	}
	return response
}

func toKV(kv *server.KeyValue) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{Key: []byte(kv.Key), Value: kv.Value, Version: kv.Version, Lease: kv.Lease,
		CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision}
}
