package clitest

import (
	"context"
	"maps"
	"slices"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// FakeDatastore serves the requests of package k3sdata from memory. It has no revisions, so every
// transaction succeeds. The zero value is empty.
type FakeDatastore struct {
	etcdserverpb.UnimplementedKVServer

	mu           sync.Mutex // guards the fields below
	keys         map[string]string
	failingReads int
}

// Register is an argument for Serve.
func (d *FakeDatastore) Register(s *grpc.Server) { etcdserverpb.RegisterKVServer(s, d) }

// Set stores a key, or deletes it if the value is empty.
func (d *FakeDatastore) Set(key, value string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	switch {
	case value == "":
		delete(d.keys, key)
	case d.keys == nil:
		d.keys = map[string]string{key: value}
	default:
		d.keys[key] = value
	}
}

// Keys returns a copy of all keys and their values.
func (d *FakeDatastore) Keys() map[string]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.keys)
}

// FailReads makes the next n reads fail, as during a failover.
func (d *FakeDatastore) FailReads(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failingReads = n
}

func (d *FakeDatastore) Range(_ context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.failingReads > 0 {
		d.failingReads--
		return nil, status.Error(codes.Unavailable, "injected read failure")
	}

	found := new(etcdserverpb.RangeResponse)
	for _, key := range slices.Sorted(maps.Keys(d.keys)) {
		inRange := key >= string(r.Key) && key < string(r.RangeEnd)
		if inRange || key == string(r.Key) {
			found.Kvs = append(found.Kvs, &mvccpb.KeyValue{Key: []byte(key), Value: []byte(d.keys[key])})
		}
	}
	return found, nil
}

func (d *FakeDatastore) Txn(_ context.Context, r *etcdserverpb.TxnRequest) (*etcdserverpb.TxnResponse, error) {
	for _, op := range r.Success {
		if put := op.GetRequestPut(); put != nil {
			d.Set(string(put.Key), string(put.Value))
		}
		if deletion := op.GetRequestDeleteRange(); deletion != nil {
			d.Set(string(deletion.Key), "")
		}
	}
	return &etcdserverpb.TxnResponse{Succeeded: true}, nil
}
