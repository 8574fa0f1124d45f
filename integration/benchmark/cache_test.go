package benchmark

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// laggingStore is at a revision that its watch approaches by one with each progress request.
type laggingStore struct {
	etcdserverpb.KVClient
	etcdserverpb.Watch_WatchClient
	revision, requests int64
	progress           chan int64
}

func (s *laggingStore) Range(context.Context, *etcdserverpb.RangeRequest, ...grpc.CallOption) (
	*etcdserverpb.RangeResponse, error) {
	return &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: s.revision}}, nil
}

func (s *laggingStore) Send(*etcdserverpb.WatchRequest) error {
	s.requests++
	s.progress <- s.requests
	return nil
}

func TestCache_GetWaitsForProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &laggingStore{progress: make(chan int64, 1)}
		cache := &Cache{kv: store, stream: store, progress: store.progress}
		for _, step := range []struct {
			revision int64
			took     time.Duration
			err      error
		}{{1, 0, nil}, {1, 0, nil}, {2, 100 * ms, nil}, {5, 300 * ms, nil}, {1000, 3000 * ms, errStale}} {
			store.revision = step.revision
			begun := time.Now()
			if err := cache.Get(t.Context()); !errors.Is(err, step.err) || time.Since(begun) != step.took {
				t.Errorf("Get() = %v after %v; want %+v", err, time.Since(begun), step)
			}
		}
	})
}
