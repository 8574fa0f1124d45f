package native

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"kineshim/internal/fsutil"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/enginetest"
	"kineshim/kineshim/watch"
	"kineshim/testkit/pgtest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// fullDisk is an engine on a real PostgreSQL, whose free disk space the test sets.
type fullDisk struct {
	*testEngine
	free atomic.Int64
}

func openOnDisk(t *testing.T, pg *pgtest.Server, database string) *fullDisk {
	d := &fullDisk{testEngine: openTestEngine(t, pg, database)}
	d.free.Store(1 << 30)
	must(t, d.Close())
	var err error
	d.Engine, err = Open(t.Context(), Config{Cluster: &fakeCluster{}, DataDir: t.TempDir(),
		spaceOf: func(string) (fsutil.Usage, error) { return fsutil.Usage{Free: d.free.Load(), Total: 1 << 30}, nil },
	}, d.session)
	must(t, err)
	return d
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (d *fullDisk) leave(free int64) {
	d.free.Store(free)
	d.space.Check()
}

func (d *fullDisk) tableBytes() int64 {
	total, _, err := d.store.Size(d.t.Context())
	must(d.t, err)
	return total
}

const largeValue = 300_000

// fill puts incompressible values under large/, and returns the last one.
func (d *fullDisk) fill(keys int, lease int64) string {
	value := make([]byte, largeValue)
	for n := range keys {
		rand.Read(value)
		d.put(fmt.Sprintf("large/%02d", n), string(value), lease)
	}
	return string(value)
}

func (d *fullDisk) deleteLarge() error {
	r := &pb.DeleteRangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0")}
	_, err := d.DeleteRange(d.t.Context(), new(engine.Call), r)
	return err
}

func (d *fullDisk) grant() int64 {
	l, err := d.LeaseGrant(d.t.Context(), new(engine.Call), &pb.LeaseGrantRequest{TTL: 600})
	must(d.t, err)
	return l.ID
}

func (d *fullDisk) revokeLease(id int64) error {
	_, err := d.LeaseRevoke(d.t.Context(), new(engine.Call), &pb.LeaseRevokeRequest{ID: id})
	return err
}

func TestFullDisk(t *testing.T) {
	t.Parallel()
	pg := pgtest.New(t)
	for name, test := range map[string]func(*testing.T, *fullDisk){
		"deletes copy no values":        deletesCopyNoValues,
		"a large delete stops at limit": largeDeleteSparesTheReserve,
		"deletes stop at the floor":     deletesStopAtTheFloor,
		"defragment returns space":      defragmentReturnsSpace,
		"a small snapshot is restored":  smallSnapshotIsRestored,
	} {
		t.Run(name, func(t *testing.T) { test(t, openOnDisk(t, pg, strings.ReplaceAll(name, " ", "_"))) })
	}
}

func deletesCopyNoValues(t *testing.T, d *fullDisk) {
	lease := d.grant()
	value := d.fill(3, lease)
	d.leave(diskspace.MinFree - 1)
	before, revision := d.tableBytes(), d.Keys.Committed()
	d.drop("large/02")
	must(t, d.revokeLease(lease))
	if grown := d.tableBytes() - before; grown > largeValue/10 {
		t.Errorf("the table grew by %d bytes", grown)
	}
	d.again() // so that events come from the table
	source := d.Keys.WatchSource()
	commits, _, err := source.History(t.Context(), revision, revision+1, 10)
	must(t, err)
	if event := commits[0].Events[0]; !event.Deleted || event.Prev != nil {
		t.Fatalf("want a delete whose previous value the hub has to look up: %+v", event)
	}
	previous, err := source.Previous(t.Context(), []watch.KeyAt{{Key: "large/02", Revision: revision}})
	if err != nil || string(previous[0].GetValue()) != value {
		t.Errorf("the previous value is wrong: %v", err)
	}
	if left := d.all(0); len(left) > 0 {
		t.Errorf("%d keys are back", len(left))
	}
}

// NOSPACE isn't raised yet, but the copies of one request would exceed the reserve.
func largeDeleteSparesTheReserve(t *testing.T, d *fullDisk) {
	d.fill(10, 0)
	const spare = 5 * largeValue
	d.leave(diskspace.MinFree + spare)
	before := d.tableBytes()
	must(t, d.deleteLarge())
	if grown := d.tableBytes() - before; grown < largeValue || grown > spare/2 {
		t.Errorf("the table grew by %d bytes; want copies, but only while they and their WAL fit", grown)
	}
}

func deletesStopAtTheFloor(t *testing.T, d *fullDisk) {
	lease := d.grant()
	d.fill(3, lease)
	d.leave(diskspace.MinFloor + 2*diskspace.RowCost("large/00", 0))
	txn := &pb.TxnRequest{
		Success: []*pb.RequestOp{enginetest.DeleteOp("large/00", ""), enginetest.DeleteOp("large/01", "large0")},
	}
	_, txnErr := d.Txn(t.Context(), new(engine.Call), txn)
	for what, err := range map[string]error{"range": d.deleteLarge(), "txn": txnErr, "revoke": d.revokeLease(lease)} {
		if !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if left := d.all(0); len(left) != 3 {
		t.Fatalf("refused deletes have left %d keys", len(left))
	}
	d.drop("large/00")
	d.space.Check() // until the next measurement, that tombstone counts against the space for two
	must(t, d.revokeLease(lease))
}

func defragmentReturnsSpace(t *testing.T, d *fullDisk) {
	d.fill(20, 0)
	must(t, d.deleteLarge())
	value := d.fill(1, 0) // at the end of the file
	_, err := d.Compact(t.Context(), new(engine.Call), &pb.CompactionRequest{Revision: d.Keys.Committed()})
	must(t, err)
	_, err = d.Defragment(t.Context(), &pb.DefragmentRequest{})
	must(t, err)
	if size := d.tableBytes(); size > 4*largeValue {
		t.Errorf("one value of %d bytes takes %d", largeValue, size)
	}
	d.again()
	if left := d.all(0); len(left) != 1 || string(left[0].Value) != value {
		t.Errorf("%d keys are left, or the value is wrong", len(left))
	}
}

func smallSnapshotIsRestored(t *testing.T, d *fullDisk) {
	d.put("small", "1", 0)
	snapshot := d.save()
	d.fill(3, 0)
	d.leave(diskspace.MinFree - 8<<20)
	options := engine.RestoreOptions{Replace: true, TempDir: t.TempDir()}
	_, err := d.Restore(t.Context(), bytes.NewReader(snapshot), options)
	must(t, err)
	d.again()
	if left := d.all(0); len(left) != 1 || d.tableBytes() > largeValue {
		t.Errorf("%d keys in %d bytes", len(left), d.tableBytes())
	}
}
