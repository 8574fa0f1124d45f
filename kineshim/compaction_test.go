package kineshim

import (
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/testkit/testenv"
)

func TestStandby_AcknowledgesCompactionAfterApplyingIt(t *testing.T) {
	c := startCluster(t)
	result := make(chan error, 1)
	client := etcdserverpb.NewKVClient(dial(t, c.b.client))
	go func() {
		_, err := client.Compact(soon(t), &etcdserverpb.CompactionRequest{Revision: 30})
		result <- err
	}()
	testenv.Until(t, "the primary has compacted", func() bool { return c.ledger.compacted.Load() == 30 })
	select {
	case err := <-result:
		t.Fatalf("answered before the replica was compacted: %v", err)
	case <-time.After(50 * time.Millisecond): // nothing to poll for: no response must arrive
	}
	c.b.replica.set(func(r *fakeReplica) { r.compacted = 30 })
	if err := within(t, result); err != nil {
		t.Error(err)
	}
}

func TestStandby_ForwardsLinearizableReadsUntilItHasCompacted(t *testing.T) {
	c := startCluster(t)
	c.ledger.compacted.Store(30)
	if _, from, err := readKey(t, c.b, false); err != nil || from != "a" {
		t.Errorf("before the replica has compacted: from %s, %v", from, err)
	}
	c.b.replica.set(func(r *fakeReplica) { r.compacted = 30 })
	if _, from, err := readKey(t, c.b, false); err != nil || from != "replica" {
		t.Errorf("afterwards: from %s, %v", from, err)
	}
}
