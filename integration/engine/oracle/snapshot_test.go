package oracle

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	etcdutl "go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"kineshim/kineshim/snapshot/etcddb"
)

// snapshotSequence is the number of requested checks per snapshot exchange, which is slow: it
// starts two more systems, and hashes passwords.
const snapshotSequence = 80

// maxSequences is how many sequences make a history, at most.
const maxSequences = 12

// A random history goes into etcd and into kineshim. Each one's snapshot is restored into the
// other. Then both must have the same keys, revisions, versions, leases, users and roles as before,
// and behave the same afterwards.
func TestSnapshot_ExchangedWithEtcd(t *testing.T) {
	seed := rand.Uint64()
	for n := range max(2, checks()/snapshotSequence) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Logf("seed %d", seed)
			exchange(t, rand.New(rand.NewPCG(seed, uint64(n))), n%2 == 0)
		})
	}
}

func exchange(t *testing.T, r *rand.Rand, withUsers bool) {
	p, err := etcdAndNative()
	if err != nil {
		t.Fatal(err)
	}
	defer closing(t, p)
	var ops []Op
	for range 1 + r.IntN(maxSequences) {
		ops = append(ops, unsorted(sequence(r, false))...)
	}
	// The newest change may be a deletion.
	ops = append(ops, Op{Put: &PutOp{Key: "last", Value: "x"}}, Op{Put: &PutOp{Key: "left", Value: "y"}})
	if oneIn(r, 2) {
		ops = append(ops, Op{Delete: &DeleteOp{Key: "last"}})
	}
	if oneIn(r, 3) {
		ops = append(ops, Op{Compact: &CompactOp{Revision: Rev{From: "cur"}, Physical: true}})
	}
	if err := p.execute(ops); err != nil {
		t.Fatal(err)
	}
	if withUsers {
		both := [2]*subject{newSubject(p.ref), newSubject(p.own)}
		all := furnish()
		for _, op := range all[:len(all)-1] { // not enabled, so that everything can be read
			if how := compareAccess(both, "", op); how != "" {
				t.Fatal(how)
			}
		}
	}
	fromEtcd, fromUs := saved(t, newSubject(p.ref), ""), saved(t, newSubject(p.own), "")
	other := &pair{ref: restoredEtcd(t, fromUs), own: restoredNative(t, fromEtcd), renews: true, restarted: true}
	defer closing(t, other)
	other.ref.names, other.ref.chosen = maps.Clone(p.own.names), maps.Clone(p.own.chosen)
	other.own.names, other.own.chosen = maps.Clone(p.ref.names), maps.Clone(p.ref.chosen)

	want := everything(t, p.ref)
	for _, s := range []*system{other.ref, other.own} {
		if got := everything(t, s); got != want {
			t.Errorf("%s, from the other one's snapshot, has\n%s\nwant\n%s", s.name, got, want)
		}
	}
	if other.compacted, err = other.ref.revision(); err != nil {
		t.Fatal(err)
	}
	if err := other.execute(append(unsorted(sequence(r, false)), Op{Dump: &struct{}{}})); err != nil {
		t.Errorf("after %s\nthe restored ones differ: %v", lines(ops), err)
	}
}

// unsorted requests ranges in key order. With more than 12 keys, those that are equal in another
// order come in any order, because etcd's sort isn't stable.
func unsorted(ops []Op) []Op {
	for _, op := range ops {
		switch {
		case op.Range != nil:
			op.Range.Order, op.Range.Target = 0, 0
		case op.Txn != nil:
			unsorted(op.Txn.Then)
			unsorted(op.Txn.Else)
		}
	}
	return ops
}

// With access control, only root may take a snapshot, and a restore must not widen anyone's
// permissions.
func TestSnapshot_KeepsAccessControl(t *testing.T) {
	p, err := etcdAndNative()
	if err != nil {
		t.Fatal(err)
	}
	defer closing(t, p)
	both := [2]*subject{newSubject(p.ref), newSubject(p.own)}
	try := func(both [2]*subject, user string, op accessOp) {
		t.Helper()
		if how := compareAccess(both, user, op); how != "" {
			t.Error(how)
		}
	}
	for _, op := range furnish() {
		try(both, "", op)
	}
	try(both, "", login("root", "root"))
	put := func(key string) accessOp {
		return rpc(kv, pb.KVClient.Put, &pb.PutRequest{Key: []byte(key), Value: []byte("v")}, func(a *pb.PutResponse) any {
			return a.Header.Revision
		})
	}
	for _, key := range []string{"a", "z"} {
		try(both, "root", put(key))
	}
	other := &pair{ref: restoredEtcd(t, saved(t, both[1], "root")), own: restoredNative(t, saved(t, both[0], "root"))}
	defer closing(t, other)
	both = [2]*subject{newSubject(other.ref), newSubject(other.own)}
	for _, user := range accessUsers {
		try(both, "", login(user, user))
		try(both, "", login(user, "other"))
		for _, key := range []string{"a", "z"} {
			try(both, user, reading(&pb.RangeRequest{Key: []byte(key)}))
			try(both, user, put(key))
		}
	}
	try(both, "", reading(&pb.RangeRequest{Key: []byte("a")}))
	if len(both[0].tokens) != 2 {
		t.Errorf("%d users could log in, not root and alice", len(both[0].tokens))
	}
}

func closing(t *testing.T, p *pair) {
	if err := p.close(); err != nil {
		t.Error(err)
	}
}

// saved returns the file of a snapshot that a user takes.
func saved(t *testing.T, s *subject, user string) string {
	t.Helper()
	ctx, cancel := s.as(user)
	defer cancel()
	stream, err := s.maintenance.Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		b.Write(m.Blob)
	}
	path := filepath.Join(t.TempDir(), "snap")
	if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// restoredEtcd starts an etcd with a snapshot, which etcdutl has checked and restored.
func restoredEtcd(t *testing.T, path string) *system {
	t.Helper()
	f, err := etcddb.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	revision := f.Header.Revision
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	tool := etcdutl.NewV3(zap.NewNop())
	if s, err := tool.Status(path); err != nil || s.Revision != revision || s.Version != "3.6.0" {
		t.Errorf("etcdutl snapshot status: %+v, %v, want revision %d", s, err, revision)
	}
	dir, err := os.MkdirTemp("/tmp", "ks-oracle-")
	if err != nil {
		t.Fatal(err)
	}
	e := &etcd{dir: dir}
	err = tool.Restore(etcdutl.RestoreConfig{
		SnapshotPath: path, Name: "default", OutputDataDir: filepath.Join(dir, "data"),
		PeerURLs: []string{"http://127.0.0.1:1"}, InitialCluster: "default=http://127.0.0.1:1",
		InitialClusterToken: "etcd-cluster",
	})
	if err == nil {
		err = e.start()
	}
	if err != nil {
		t.Fatal(errors.Join(err, e.close()))
	}
	s, err := dial(etcdName, e.address(), func(bool) error { return e.restart() }, e.close)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// restoredNative starts our endpoint with a snapshot.
func restoredNative(t *testing.T, path string) *system {
	t.Helper()
	f, err := etcddb.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b bytes.Buffer
	if err := f.Write(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	farm, err := farms["native"]()
	if err != nil {
		t.Fatal(err)
	}
	host, err := farm.Start(engines["native"], false)
	if err != nil {
		t.Fatal(err)
	}
	if err := host.Restore(t.Context(), &b); err != nil {
		t.Fatal(errors.Join(err, farm.End(host)))
	}
	s, err := dial("native", "passthrough:///"+host.Address(), func(hard bool) error {
		return farm.Restart(host, hard)
	}, func() error { return farm.End(host) })
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// everything returns, as text, what a system reports about its keys, leases, users and roles.
func everything(t *testing.T, s *system) string {
	t.Helper()
	var answers []string
	a := newSubject(s)
	add := func(answer proto.Message, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
		s.normal(outcome{answer: answer})
		b, err := json.Marshal(answer) // prototext puts random spaces between fields
		if err != nil {
			t.Fatal(err)
		}
		answers = append(answers, fmt.Sprintf("%T %s", answer, b))
	}
	keys, err := call(s, s.kv.Range, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	add(keys, err)
	leases, err := call(s, s.lease.LeaseLeases, &pb.LeaseLeasesRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range leases.Leases {
		left, err := call(s, s.lease.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: l.ID, Keys: true})
		if err == nil {
			left.TTL = 0 // etcd resets all leases to their full TTL
		}
		add(left, err)
	}
	status, err := call(s, a.auth.AuthStatus, &pb.AuthStatusRequest{})
	add(status, err)
	users, err := call(s, a.auth.UserList, &pb.AuthUserListRequest{})
	add(users, err)
	for _, name := range users.Users {
		one, err := call(s, a.auth.UserGet, &pb.AuthUserGetRequest{Name: name})
		add(one, err)
	}
	roles, err := call(s, a.auth.RoleList, &pb.AuthRoleListRequest{})
	add(roles, err)
	for _, name := range roles.Roles {
		one, err := call(s, a.auth.RoleGet, &pb.AuthRoleGetRequest{Role: name})
		add(one, err)
	}
	slices.Sort(answers) // leases come in any order
	return strings.Join(answers, "\n")
}
