package oracle

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcdlive"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// etcdWithLease starts an etcd with a long lease, until the test ends.
func etcdWithLease(t *testing.T) (context.Context, *clientv3.Client, clientv3.LeaseID) {
	t.Helper()
	e, err := startEtcd()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.close() })
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{e.address()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	lease, err := client.Grant(ctx, 600)
	if err != nil {
		t.Fatal(err)
	}
	return ctx, client, lease.ID
}

// The test reads more than a page while etcd keeps accepting writes.
func TestLiveEtcd_IsReadAtOneRevision(t *testing.T) {
	ctx, client, lease := etcdWithLease(t)
	for i := range 120 {
		var puts []clientv3.Op
		for j := range 10 {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("/k/%03d/%d\xff", i, j), "v"))
		}
		puts = append(puts, clientv3.OpPut("/changed", fmt.Sprint(i), clientv3.WithLease(lease)))
		if _, err := client.Txn(ctx).Then(puts...).Commit(); err != nil {
			t.Fatal(err)
		}
	}
	want, err := client.Get(ctx, "\x00", clientv3.WithFromKey())
	if err != nil {
		t.Fatal(err)
	}

	c, closer, err := etcdlive.Open(ctx, etcdlive.Config{Endpoints: client.Endpoints()})
	if err != nil {
		t.Fatal(err)
	}
	defer closer.Close()
	if _, err := client.Put(ctx, "/k/later", ""); err != nil {
		t.Fatal(err)
	}
	n := 0
	err = c.Rows(ctx, func(r snapshot.Row) error {
		kv := want.Kvs[n]
		if n++; r.Key != string(kv.Key) || !slices.Equal(r.Value, kv.Value) || r.Create != kv.CreateRevision ||
			r.Mod != kv.ModRevision ||
			r.Version != kv.Version || r.Lease != kv.Lease {
			return fmt.Errorf("%+v, not %v", r, kv)
		}
		return nil
	})
	if err != nil || n != len(want.Kvs) || int(c.Header.Keys) != n || c.Header.Revision != want.Header.Revision {
		t.Errorf("%v after %d of %d keys, %+v", err, n, len(want.Kvs), c.Header)
	}
	if len(c.Leases) != 1 || c.Leases[0].ID != int64(lease) || c.Leases[0].TTL != 600 ||
		c.Leases[0].Remaining < 9*time.Minute {
		t.Errorf("%+v", c.Leases)
	}
}

// loseLease is a connection that calls lose once, when the first range was read.
type loseLease struct {
	grpc.ClientConnInterface
	lose func()
}

func (c *loseLease) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	err := c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	if method == "/etcdserverpb.KV/Range" && c.lose != nil {
		c.lose()
		c.lose = nil
	}
	return err
}

// A key whose lease is lost would never expire. etcd's responses don't include the leases when only
// keys are requested.
func TestLiveEtcd_KeysOfExpiredLeasesExpire(t *testing.T) {
	ctx, client, lease := etcdWithLease(t)
	if _, err := client.Put(ctx, "/event", "", clientv3.WithLease(lease)); err != nil {
		t.Fatal(err)
	}
	content, err := etcdlive.Read(ctx, &loseLease{client.ActiveConnection(), func() {
		if _, err := client.Revoke(ctx, lease); err != nil {
			t.Error(err)
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	var rows []snapshot.Row
	if err := content.Rows(ctx, func(r snapshot.Row) error { rows = append(rows, r); return nil }); err != nil {
		t.Fatal(err)
	}
	if len(rows) != 1 || rows[0].Lease != int64(lease) || content.Header.Keys != 1 {
		t.Errorf("%+v, %+v", content.Header, rows)
	}
	if len(content.Leases) != 1 || content.Leases[0].ID != int64(lease) || content.Leases[0].Remaining != 0 {
		t.Errorf("the key's lease is missing or alive: %+v", content.Leases)
	}
}
