package native

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/native/membership"
	"kineshim/kineshim/snapshot/etcddb"
	"kineshim/testkit/pgtest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// fakeCluster has a Raft state and an ID that tests can recognize.
type fakeCluster struct{ membership.Single }

func (*fakeCluster) Raft() (index, applied, term uint64) { return 12, 11, 5 }
func (*fakeCluster) ClusterID() string                   { return "c-test" }

// testEngine is an engine on its own database, with helpers to query it.
type testEngine struct {
	*Engine
	t       *testing.T
	session engine.Session
	skewedClock
}

func openTestEngine(t *testing.T, pg *pgtest.Server, database string) *testEngine {
	t.Helper()
	if err := pg.CreateDatabase(database); err != nil {
		t.Fatal(err)
	}
	k := &testEngine{t: t, session: engine.Session{
		SocketDir: pg.Dir, Port: pgtest.Port, DSN: func(dir string) string { return pg.DSNAt(database, dir) },
	}}
	k.open()
	t.Cleanup(func() {
		if err := k.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return k
}

func (k *testEngine) open() {
	k.t.Helper()
	e, err := Open(k.t.Context(), Config{Cluster: &fakeCluster{}, bootTime: k.bootTime}, k.session)
	if err != nil {
		k.t.Fatal(err)
	}
	k.Engine = e
}

// again closes the engine and opens a new one.
func (k *testEngine) again() {
	k.t.Helper()
	if err := k.Close(); err != nil {
		k.t.Fatal(err)
	}
	k.open()
}

func (k *testEngine) put(key, value string, lease int64) int64 {
	k.t.Helper()
	r, err := k.Put(k.t.Context(), new(engine.Call), &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease})
	if err != nil {
		k.t.Fatal(err)
	}
	return r.Header.Revision
}

func (k *testEngine) drop(key string) {
	k.t.Helper()
	if _, err := k.DeleteRange(k.t.Context(), new(engine.Call), &pb.DeleteRangeRequest{Key: []byte(key)}); err != nil {
		k.t.Fatal(err)
	}
}

// pair puts two keys in one revision.
func (k *testEngine) pair(a, b string) {
	k.t.Helper()
	op := func(key string) *pb.RequestOp {
		return &pb.RequestOp{
			Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte("of a pair")}},
		}
	}
	if _, err := k.Txn(k.t.Context(), new(engine.Call),
		&pb.TxnRequest{Success: []*pb.RequestOp{op(a), op(b)}}); err != nil {
		k.t.Fatal(err)
	}
}

// all returns every key at a revision; 0 is the newest.
func (k *testEngine) all(revision int64) []*mvccpb.KeyValue {
	k.t.Helper()
	r, err := k.Range(k.t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision})
	if err != nil {
		k.t.Fatal(err)
	}
	return r.Kvs
}

func (k *testEngine) hash(revision int64) *pb.HashKVResponse {
	k.t.Helper()
	h, err := k.HashKV(k.t.Context(), &pb.HashKVRequest{Revision: revision})
	if err != nil {
		k.t.Fatal(err)
	}
	return h
}

// snapshotStream takes a snapshot in memory.
type snapshotStream struct {
	grpc.ServerStream
	ctx context.Context
	bytes.Buffer
}

func (s *snapshotStream) Context() context.Context { return s.ctx }
func (s *snapshotStream) Send(r *pb.SnapshotResponse) error {
	_, err := s.Write(r.Blob)
	return err
}

// save takes a snapshot and converts it for Restore, as shimctl does.
func (k *testEngine) save() []byte {
	k.t.Helper()
	s := &snapshotStream{ctx: k.t.Context()}
	if err := k.Snapshot(&pb.SnapshotRequest{}, s); err != nil {
		k.t.Fatal(err)
	}
	if s.Len()%512 != 32 {
		k.t.Fatalf("etcdctl snapshot save refuses %d bytes", s.Len())
	}
	path := filepath.Join(k.t.TempDir(), "snap")
	if err := os.WriteFile(path, s.Bytes(), 0o600); err != nil {
		k.t.Fatal(err)
	}
	f, err := etcddb.Open(path)
	if err != nil {
		k.t.Fatal(err)
	}
	defer f.Close()
	var b bytes.Buffer
	if err := f.Write(k.t.Context(), &b); err != nil {
		k.t.Fatal(err)
	}
	return b.Bytes()
}

// users enables access control with the user root.
func (k *testEngine) users(password string) {
	k.t.Helper()
	ctx, call := k.t.Context(), new(engine.Call)
	_, err := k.UserAdd(ctx, call, &pb.AuthUserAddRequest{Name: "root", Password: password})
	if err == nil {
		_, err = k.UserGrantRole(ctx, call, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	}
	if err == nil {
		_, err = k.AuthEnable(ctx, call, &pb.AuthEnableRequest{})
	}
	if err != nil {
		k.t.Fatal(err)
	}
}

// restore restores and opens a new engine, like the endpoint.
func (k *testEngine) restore(b []byte, o engine.RestoreOptions) engine.RestoreResult {
	k.t.Helper()
	o.TempDir = k.t.TempDir()
	r, err := k.Restore(k.t.Context(), bytes.NewReader(b), o)
	if err != nil {
		k.t.Fatal(err)
	}
	select {
	case <-k.Failed():
	default:
		k.t.Fatal("the engine keeps serving its old keyspace")
	}
	if _, err := k.Put(k.t.Context(), new(engine.Call),
		&pb.PutRequest{Key: []byte("late")}); status.Code(err) != codes.Unavailable {
		k.t.Fatalf("a put on the engine that was replaced: %v", err)
	}
	k.again()
	return r
}
