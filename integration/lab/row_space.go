package lab

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
)

var spaceRows = []Row{
	{"81a", "both disks filled by large objects; A dies while defragmenting",
		"deletes take no space; compact and defragment return it on both", "B", emptiesFullDisks},
	{"81b", "members configured by name; the name server dies with A", "failover and cold start as with DNS", "B",
		nameServerDies},
	{"81c", "a member's name gets another address; a first start without DNS",
		"the others follow; the member waits and says why", "A", addressChanges},
}

const (
	// fillBytes is how far above the NOSPACE threshold the disks start: less than max_wal_size.
	fillBytes = 320 << 20
	// objectBytes is the size of the objects that fill them.
	objectBytes = 600_000
	// reclaimWithin limits a compaction or a defragmentation of these objects.
	reclaimWithin = 3 * time.Minute
)

func objectKey(n int) string { return fmt.Sprintf("/large/%04d", n) }

// emptiesFullDisks keeps a third of the objects: more than would fit into the free space as a copy,
// and spread over the whole file.
func emptiesFullDisks(t *Trial) {
	for _, node := range cluster.DataNodes {
		_, total, err := t.Net.Disk(node).FreeSpace()
		t.Must(errors.Join(err, t.Net.Disk(node).Fill(total/20+fillBytes)))
	}
	objects, value := t.fillUntilNoSpace()
	primary, err := t.WaitPrimary(t.ctx) // which may refuse all of the load's writes
	t.Must(err)
	t.Mode(primary, "paired") // but not armed, since the standby would refuse writes too
	standby := cluster.Other(primary)
	client, full := t.Clients[standby], t.tableBytes(primary)
	t.Logf("NOSPACE with %d objects in %d MB; %s", objects, full>>20, t.freeSpace())

	var revision int64
	for n := range objects {
		if n%3 != 0 {
			t.call("delete", func(ctx context.Context) error {
				r, err := client.Delete(ctx, objectKey(n))
				if err == nil {
					revision = r.Header.Revision
				}
				return err
			})
		}
	}
	if grown := t.tableBytes(primary) - full; grown > 10*objectBytes {
		t.Fatalf("the deletes have taken %d MB; %s", grown>>20, t.freeSpace())
	}
	t.Load.Jumped.Store(true) // its watches may get a compaction error, and restart
	t.call("compact", func(ctx context.Context) error {
		_, err := client.Compact(ctx, revision, clientv3.WithCompactPhysical())
		return err
	})
	t.Logf("deleted and compacted; %s", t.freeSpace())

	// On a full disk, the engine defragments after a compaction without being asked.
	t.untilTrue("the table begins to shrink", reclaimWithin, func() bool {
		return t.tableBytes(primary) < full*9/10
	})
	cloned := t.lastLine(primary, "rebuild-by-clone")
	began := t.PowerOff(primary)
	t.untilTrue(standby+" is the primary", serveWithin, func() bool { return t.Primary(t.ctx) == standby })
	t.readsContinue(serveWithin)
	t.PowerOn(primary)
	t.call("defragment", func(ctx context.Context) error {
		_, err := etcdserverpb.NewMaintenanceClient(client.ActiveConnection()).Defragment(ctx,
			&etcdserverpb.DefragmentRequest{})
		return err
	})
	t.call("disarm", func(ctx context.Context) error {
		_, err := client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
		return err
	})
	t.Writes(standby)
	t.Armed()
	if line := t.lastLine(primary, "rebuild-by-clone"); line != cloned {
		t.Failf("%s needed a clone, which may not fit on a full disk: %s", primary, line)
	}
	for _, node := range cluster.DataNodes {
		t.untilTrue(node+"'s table has shrunk", serveWithin, func() bool { return t.tableBytes(node) < full/2 })
	}
	t.Logf("%d MB in the table %s after the power cut; %s", t.tableBytes(standby)>>20,
		time.Since(began).Round(time.Second), t.freeSpace())
	for n := 0; n < objects; n += 3 {
		t.call("read", func(ctx context.Context) error {
			r, err := client.Get(ctx, objectKey(n))
			if err == nil && (len(r.Kvs) != 1 || string(r.Kvs[0].Value) != value) {
				return fmt.Errorf("%s is missing or has changed", objectKey(n))
			}
			return err
		})
	}
}

// fillUntilNoSpace writes objects until NOSPACE persists, and returns their number and their value.
func (t *Trial) fillUntilNoSpace() (objects int, value string) {
	random := make([]byte, objectBytes)
	rand.Read(random)
	value = string(random)
	// The alarm is cleared again when the WAL has shrunk.
	for accepted := time.Now(); time.Since(accepted) < 2*aWhile; {
		t.call("put", func(ctx context.Context) error {
			_, err := t.Clients[t.A].Put(ctx, objectKey(objects), value)
			if errors.Is(err, rpctypes.ErrNoSpace) {
				t.Run(aWhile / 8)
				return nil
			}
			objects, accepted = objects+1, time.Now()
			return err
		})
	}
	return objects, value
}

// call makes a request that must succeed.
func (t *Trial) call(what string, request func(context.Context) error) {
	ctx, cancel := context.WithTimeout(t.ctx, reclaimWithin)
	defer cancel()
	if err := request(ctx); err != nil {
		t.Fatalf("%s: %v; %s", what, err, t.freeSpace())
	}
}

func (t *Trial) tableBytes(node string) int64 {
	return int64(t.number(node, "SELECT pg_total_relation_size('kine')"))
}

func (t *Trial) freeSpace() string {
	a, _, errA := t.Net.Disk(t.A).FreeSpace()
	b, _, errB := t.Net.Disk(t.B).FreeSpace()
	t.Must(errors.Join(errA, errB))
	return fmt.Sprintf("%d MB are free on %s, %d MB on %s", a>>20, t.A, b>>20, t.B)
}
