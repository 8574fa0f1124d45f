package opener

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcddb"
)

func TestAddEtcdWAL_AddsWritesOrNamesThem(t *testing.T) {
	defer func(size int64) { wal.SegmentSizeBytes = size }(wal.SegmentSizeBytes)
	wal.SegmentSizeBytes = 100 // a new file after each entry
	dir := files{"member/snap/db": boltFile}.write(t)
	w := must(wal.Create(zap.NewNop(), dir+"/member/wal", nil))
	save := func(index uint64, r *etcdserverpb.InternalRaftRequest) {
		must(0, w.Save(&raftpb.HardState{}, []*raftpb.Entry{{Index: &index, Data: must(proto.Marshal(r))}}))
	}
	put := func(key string) *etcdserverpb.InternalRaftRequest {
		op := &etcdserverpb.RequestOp_RequestPut{
			RequestPut: &etcdserverpb.PutRequest{Key: []byte(key), Value: make([]byte, 99)},
		}
		txn := &etcdserverpb.TxnRequest{Success: []*etcdserverpb.RequestOp{{Request: op}}}
		return &etcdserverpb.InternalRaftRequest{Txn: txn}
	}
	save(1, put("/a"))
	save(2, put("/b"))
	save(3, put("/c"))
	save(4, put("/replaced"))
	save(4, &etcdserverpb.InternalRaftRequest{Alarm: &etcdserverpb.AlarmRequest{}})
	must(0, w.Close())
	archive := files{"etcd/member/snap/db": boltFile}
	for name, content := range filesIn(dir + "/member/wal") {
		archive["etcd/member/wal/"+name] = content
	}
	for _, name := range []string{dir, dir + "/member", dir + "/member/snap", dir + "/member/snap/db", "-"} {
		for _, c := range []struct {
			index         uint64
			alarm         bool
			keys, warning string
			unread        []string
		}{
			{index: 1, keys: "/b/c"},
			{index: 3},
			{index: 1, alarm: true, warning: `not read: 2 ("/c", "/b")`, unread: []string{"/c", "/b"}},
		} {
			got := read(t, name, Options{Stdin: bytes.NewReader(archive.tgz())})
			f := &etcddb.File{Copied: true, Index: c.index, HasAlarm: c.alarm}
			f.Rows = func(context.Context, func(snapshot.Row) error) error { return nil }
			if got.err == nil && !got.AddEtcdWAL(t.Context(), f) {
				t.Errorf("%s: the WAL was not read", name)
			}
			got.expect(t, 0, c.warning)

			keys := ""
			must(0, f.Rows(t.Context(), func(r snapshot.Row) error { keys += r.Key; return nil }))
			if keys != c.keys || !slices.Equal(got.UnreadKeys, c.unread) {
				t.Errorf("%s: added %q, and left %q; want %+v", name, keys, got.UnreadKeys, c)
			}
		}
	}
}

func TestOpen_RunningEtcd(t *testing.T) {
	server := files{"db/" + embeddedEtcd: boltFile, "tls/etcd/client.key": nil}.write(t)
	if got := read(t, server, Options{}); got.err != nil || got.Kind != Etcd {
		t.Errorf("stopped: %+v", got)
	}
	db := must(os.Open(filepath.Join(server, "db", embeddedEtcd)))
	defer db.Close()
	must(0, unix.Flock(int(db.Fd()), unix.LOCK_EX))
	if got := read(t, server, Options{}); got.err != nil || got.Server.KeyFile != server+"/tls/etcd/client.key" {
		t.Errorf("running: %+v", got)
	}
	got := read(t, db.Name(), Options{})
	if got.AddEtcdWAL(t.Context(), &etcddb.File{Copied: true}) {
		t.Error("there is no WAL to check")
	}
	got.expect(t, 0, "etcd is running")
}
