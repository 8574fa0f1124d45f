package native

import (
	"fmt"
	"testing"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/native/enginetest"
	"kineshim/kineshim/native/maintenance"
	"kineshim/testkit/pgtest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func hashesWhatCanBeRead(t *testing.T, pg *pgtest.Server) {
	k, other := openTestEngine(t, pg, "hash"), openTestEngine(t, pg, "hash2")
	write2 := func(k *testEngine) {
		for n := range 150 {
			k.put(fmt.Sprintf("key-%02d", n%40), fmt.Sprint(n), 0)
		}
		k.drop("key-07")
		k.pair("a", "b")
		k.drop("a")
	}
	write2(k)
	other.put("x", "", 0) // other revisions, and with the same keys
	write2(other)
	if k.hash(0).Hash == other.hash(0).Hash {
		t.Error("different revisions, one hash")
	}
	at := k.Keys.Committed()
	whole, middle := k.hash(0), k.hash(at-20)
	if whole.HashRevision != at || middle.HashRevision != at-20 || whole.CompactRevision != -1 ||
		whole.Hash == middle.Hash {
		t.Errorf("%v, %v", whole, middle)
	}
	k.put("later", "1", 0)
	if again := k.hash(at); again.Hash != whole.Hash || again.Header.Revision != at+1 {
		t.Errorf("%v, then %v", whole, again)
	}
	k.again()
	if again := k.hash(at); again.Hash != whole.Hash {
		t.Errorf("%v, another engine says %v", whole, again)
	}
	// The hash is the same however many of a compaction's rows are deleted.
	release := k.Keys.Hold()
	if _, err := k.Compact(t.Context(), new(engine.Call), &pb.CompactionRequest{Revision: at - 30}); err != nil {
		t.Fatal(err)
	}
	before, short := k.hash(at), k.hash(at-30)
	rows := k.Keys.Index.Revisions()
	if before.CompactRevision != at-30 || before.Hash == whole.Hash {
		t.Errorf("%v", before)
	}
	release()
	if err := k.Compactor.Wait(t.Context(), at-30); err != nil {
		t.Fatal(err)
	}
	if k.Keys.Index.Revisions() >= rows {
		t.Fatal("the compaction has deleted nothing")
	}
	if after := k.hash(at); after.Hash != before.Hash {
		t.Errorf("%v, with fewer rows %v", before, after)
	}
	k.again()
	if again := k.hash(at); again.Hash != before.Hash || again.CompactRevision != at-30 {
		t.Errorf("%v, another engine says %v", before, again)
	}
	for revision, want := range map[int64]error{
		at - 31: rpctypes.ErrGRPCCompacted, 1: rpctypes.ErrGRPCCompacted, at + 2: rpctypes.ErrGRPCFutureRev,
	} {
		if _, err := k.HashKV(t.Context(), &pb.HashKVRequest{Revision: revision}); err != want {
			t.Errorf("at %d: %v, want %v", revision, err, want)
		}
	}
	if short.Hash == before.Hash {
		t.Error("30 revisions more, one hash")
	}
	if h, err := k.Hash(t.Context(), &pb.HashRequest{}); err != nil || h.Hash != k.hash(0).Hash {
		t.Errorf("%v, %v", h, err)
	}
}

func maintains(t *testing.T, pg *pgtest.Server) {
	k := openTestEngine(t, pg, "maintain")
	k.put("a", "1", 0)
	s, err := k.Status(t.Context(), &pb.StatusRequest{})
	if err != nil || s.Version != maintenance.EtcdVersion || s.DbSize < 8192 || s.DbSizeInUse <= 0 ||
		s.DbSizeInUse > s.DbSize || s.Leader != 1 || s.RaftIndex != 12 ||
		s.RaftAppliedIndex != 11 || s.RaftTerm != 5 || s.Header.Revision != 2 || len(s.Errors) != 0 || s.IsLearner {
		t.Errorf("%v, %v", s, err)
	}
	if _, err := k.Defragment(t.Context(), &pb.DefragmentRequest{}); err != nil {
		t.Error(err)
	}
	full := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
	if r, err := k.Alarm(t.Context(), full); err != nil || len(r.Alarms) != 1 {
		t.Errorf("%v, %v", r, err)
	}
	put := &pb.PutRequest{Key: []byte("a"), Value: []byte("2")}
	if _, err := k.Put(t.Context(), new(engine.Call), put); err != rpctypes.ErrGRPCNoSpace {
		t.Errorf("put: %v", err)
	}
	txn := &pb.TxnRequest{Failure: []*pb.RequestOp{enginetest.PutOp(put)}}
	if _, err := k.Txn(t.Context(), new(engine.Call), txn); err != rpctypes.ErrGRPCNoSpace {
		t.Errorf("transaction: %v", err)
	}
	if _, err := k.LeaseGrant(t.Context(), new(engine.Call),
		&pb.LeaseGrantRequest{TTL: 60}); err != rpctypes.ErrGRPCNoSpace {
		t.Errorf("grant: %v", err)
	}
	if s, err := k.Status(t.Context(), &pb.StatusRequest{}); err != nil || len(s.Errors) != 1 {
		t.Errorf("%v, %v", s, err)
	}
	k.drop("a") // deletions and compactions are still accepted
	if _, err := k.Compact(t.Context(), new(engine.Call), &pb.CompactionRequest{Revision: 2}); err != nil {
		t.Error(err)
	}
	full.Action = pb.AlarmRequest_DEACTIVATE
	if r, err := k.Alarm(t.Context(), full); err != nil || len(r.Alarms) != 1 {
		t.Errorf("%v, %v", r, err)
	}
	k.put("a", "2", 0)
	if r, err := k.Alarm(t.Context(), &pb.AlarmRequest{}); err != nil || len(r.Alarms) != 0 {
		t.Errorf("%v, %v", r, err)
	}
}
