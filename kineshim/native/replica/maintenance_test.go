package replica

import (
	"math/rand/v2"
	"testing"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/maintenance"
	"kineshim/testkit/pgtest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/testkit/testenv"
)

// The other node has a database of its own, whose rows the test changes.
func TestHashesShowWhetherTheNodesDiffer(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("hash"); err != nil {
		t.Fatal(err)
	}
	a := newReplicaNode(t, pg, "hash")
	a.serve()
	grantTestLeases(t, a.engine)
	last, err := someWrites(t.Context(), a.engine, rand.New(rand.NewPCG(seed, 0)), 300)
	if err != nil {
		t.Fatal(err)
	}
	a.stop()
	if _, err := pg.Admin(t, "postgres").Exec(t.Context(),
		"CREATE DATABASE hash2 TEMPLATE hash OWNER "+pgtest.Role); err != nil {
		t.Fatal(err)
	}
	a.serve()
	b := newReplicaNode(t, pg, "hash2")
	b.follow(a)
	b.streams.Store(true)
	b.reach(last)

	hash := func(revision int64) (of [2]*pb.HashKVResponse) {
		t.Helper()
		var err error
		if of[0], err = a.engine.HashKV(t.Context(), &pb.HashKVRequest{Revision: revision}); err != nil {
			t.Fatal(err)
		}
		if of[1], err = b.replica.HashKV(t.Context(), &pb.HashKVRequest{Revision: revision}, last); err != nil {
			t.Fatal(err)
		}
		if of[0].CompactRevision != of[1].CompactRevision || of[0].HashRevision != of[1].HashRevision {
			t.Fatalf("%v\n%v", of[0], of[1])
		}
		return of
	}
	same := func(revision int64) {
		t.Helper()
		if h := hash(revision); h[0].Hash != h[1].Hash {
			t.Errorf("the nodes have the same up to revision %d, and other hashes:\n%v\n%v", revision, h[0], h[1])
		}
	}
	same(0)
	same(last - 100)
	compacted := last - 50
	if _, err := a.engine.Compact(t.Context(), new(engine.Call),
		&pb.CompactionRequest{Revision: compacted, Physical: true}); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the replica is compacted", func() bool { return b.keys().Compacted() == compacted })
	same(0)
	same(last - 20)

	var old, recent mvcc.Item
	b.keys().Index.Ascend(mvcc.Span{Open: true}, last, func(i mvcc.Item) bool {
		if i.Mod <= compacted {
			old = i
		} else {
			recent = i
		}
		return true
	})
	if old.ID == 0 || recent.ID == 0 {
		t.Fatalf("the replica's index has the rows %d and %d; want one from before the compaction, and one after",
			old.ID, recent.ID)
	}
	table := pg.Admin(t, "hash2")
	exec := func(sql string, args ...any) {
		t.Helper()
		if tag, err := table.Exec(t.Context(), sql, args...); err != nil || tag.RowsAffected() > 1 {
			t.Fatal(tag, err)
		}
	}
	exec("ALTER TABLE kine DISABLE TRIGGER ALL")
	for _, i := range []mvcc.Item{old, recent} {
		for _, change := range []string{"value = value || 'x'", "ks_version = 77", "ks_lease = 99"} {
			exec("CREATE TEMP TABLE before AS SELECT * FROM kine WHERE id = $1", i.ID)
			exec("UPDATE kine SET "+change+" WHERE id = $1", i.ID)
			if h := hash(0); h[0].Hash == h[1].Hash {
				t.Errorf("row %d with %s has the same hash", i.ID, change)
			}
			exec("DELETE FROM kine WHERE id = $1", i.ID)
			exec("INSERT INTO kine SELECT * FROM before")
			exec("DROP TABLE before")
		}
	}
	same(0)
	exec("DELETE FROM kine WHERE id = $1", old.ID)
	if h, err := b.replica.HashKV(t.Context(), &pb.HashKVRequest{}, last); status.Code(err) != codes.DataLoss {
		t.Errorf("without row %d: %v, %v", old.ID, h, err)
	}
}

func TestReplica_OwnStatus(t *testing.T) {
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("status"); err != nil {
		t.Fatal(err)
	}
	a := newReplicaNode(t, pg, "status")
	a.serve()
	b := newReplicaNode(t, pg, "status")
	b.replica.cfg.Engine.DataDir = t.TempDir()
	b.follow(a)
	b.streams.Store(true)
	b.reach(1)
	primary := &pb.StatusResponse{
		Header: &pb.ResponseHeader{Revision: 1}, Version: "3.6.0", Leader: 7, Errors: []string{"memberID:7 alarm:NOSPACE "},
		DbSize: 1, DbSizeInUse: 1, RaftIndex: 500, RaftAppliedIndex: 499, RaftTerm: 9,
	}
	b.replica.OwnStatus(t.Context(), primary)
	if s := primary; s.Leader != 7 || len(s.Errors) != 1 || s.Header.Revision != 1 {
		t.Errorf("leader, errors or revision have changed: %v", s)
	}
	if s := primary; s.Version != maintenance.EtcdVersion || s.RaftIndex != 1 || s.RaftAppliedIndex != 1 ||
		s.RaftTerm != 1 || s.DbSize < 8192 || s.DbSizeInUse < 1 || s.DbSizeQuota < s.DbSize {
		t.Errorf("not the member's own: %v", s)
	}
}
