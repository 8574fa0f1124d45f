package transfer

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

// simulatedKey is a datastore with one key, for simulated time.
type simulatedKey struct {
	etcdserverpb.KVClient
	read func() (value string, err error)
}

func (k simulatedKey) Range(context.Context, *etcdserverpb.RangeRequest, ...grpc.CallOption) (
	*etcdserverpb.RangeResponse, error) {
	value, err := k.read()
	return &etcdserverpb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: []byte(value)}}}, err
}

func TestTarget_WaitsOnlyForALiveSource(t *testing.T) {
	const answered = `{"id": "own", "answer": {"snapshots": [{}]}}`
	for name, c := range map[string]struct {
		read func(elapsed time.Duration) (string, error)
		want error
	}{
		"an older release": {func(time.Duration) (string, error) { return `{"id": "own"}`, nil }, ErrNoAnswer},
		"another request's answer": {func(time.Duration) (string, error) {
			return `{"id": "other", "answer": {"snapshots": [{}]}}`, nil
		}, errWithdrawn},
		"a failover": {func(elapsed time.Duration) (string, error) {
			if elapsed < time.Minute {
				return "", errors.New("unavailable")
			}
			return answered, nil
		}, nil},
		"a long upload": {func(elapsed time.Duration) (string, error) {
			if elapsed < time.Hour {
				return fmt.Sprintf(`{"id": "own", "answer": {"updates": %d}}`, elapsed/heartbeatEvery), nil
			}
			return answered, nil
		}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			kv := simulatedKey{read: func() (string, error) { return c.read(time.Since(began)) }}
			target := Target{KV: kv, Source: "node1", Poll: time.Second, Progress: func(int64) {},
				current: request{ID: "own", Volumes: []Volume{{}}}}

			if _, err := target.Snapshots(t.Context()); !errors.Is(err, c.want) {
				t.Errorf("%s: Snapshots() = %v, want %v", name, err, c.want)
			}
		})
	}
}
