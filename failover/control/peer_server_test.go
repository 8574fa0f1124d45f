package control

import (
	"testing"
	"time"

	"kineshim/failover/datanode/nodetest"
	"kineshim/internal/damage"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"
)

// joining is a, a solo primary with a lease, whose commits are proven to wait for its
// standby.
func joining() nodetest.Node {
	f := nodetest.New("a", recordtest.Solo()).Serving(1)
	f.Store.SetLease(300 * time.Millisecond)
	return f
}

func TestBeginRebuild_GrantedOnlyIfStandbyIsDispensable(t *testing.T) {
	ask := &pb.BeginRebuildRequest{Node: "b", Epoch: 1, Instance: "i1", Nonce: "n1"}
	for name, set := range map[string]func(nodetest.Node, *pb.BeginRebuildRequest){
		"it is in sync": func(f nodetest.Node, _ *pb.BeginRebuildRequest) {
			f.Store.Set(recordtest.Paired())
		},
		"it may be in sync soon": func(f nodetest.Node, _ *pb.BeginRebuildRequest) { f.Gate.Pairing.Store(true) },
		"it may take over with a new database": func(f nodetest.Node, _ *pb.BeginRebuildRequest) {
			f.S.Requests.Migrating = true
		},
		"this node is not the primary": func(f nodetest.Node, _ *pb.BeginRebuildRequest) {
			f.Store.Set(recordtest.FailedOver())
		},
		"this node has never served": func(f nodetest.Node, _ *pb.BeginRebuildRequest) { f.S.Tenure.ServedEpoch = 0 },
		"the keys here are damaged": func(f nodetest.Node, r *pb.BeginRebuildRequest) {
			f.S.Postgres.Data.Damage = damage.Verdict{{Scope: damage.Files}}
			r.KnowsSourceDamage = true
		},
		"it is damaged, and no scrub has passed here since": func(_ nodetest.Node, r *pb.BeginRebuildRequest) {
			r.Damaged = true
		},
		"it doesn't know of the damage here": func(f nodetest.Node, _ *pb.BeginRebuildRequest) {
			f.S.Postgres.Data.Damage = damage.Verdict{{Scope: damage.Applications}}
		},
		"it has data, although its last state had none": func(f nodetest.Node, r *pb.BeginRebuildRequest) {
			f.S.Postgres.Data.Damage = damage.Verdict{{Scope: damage.Files}}
			f.S.Peer.Last, r.HasData = &pb.NodeState{DataComplete: false}, true
		},
		"it has checked for lost writes on another timeline": func(f nodetest.Node, r *pb.BeginRebuildRequest) {
			f.S.Primary.Timeline, r.Timeline = 3, 2
		},
		"stale epoch":                     func(_ nodetest.Node, r *pb.BeginRebuildRequest) { r.Epoch = 0 },
		"another may be the primary":      func(f nodetest.Node, _ *pb.BeginRebuildRequest) { f.Store.SetLease(0) },
		"unknown node":                    func(_ nodetest.Node, r *pb.BeginRebuildRequest) { r.Node = "c" },
		"PostgreSQL is not serving":       func(f nodetest.Node, _ *pb.BeginRebuildRequest) { f.S.Run.Up = false },
		"PostgreSQL serves another epoch": func(f nodetest.Node, _ *pb.BeginRebuildRequest) { f.S.Primary.Epoch = 9 },
	} {
		f := joining()
		r := &pb.BeginRebuildRequest{Node: ask.Node, Epoch: ask.Epoch, Instance: ask.Instance, Nonce: ask.Nonce}
		set(f, r)
		got, err := PeerServer{Node: f.Node}.BeginRebuild(t.Context(), r)
		if err != nil || got.Granted || got.Reason == "" || f.S.Tenure.Granted() {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
	f := joining()
	got, err := PeerServer{Node: f.Node}.BeginRebuild(t.Context(), ask)
	if err != nil || !got.Granted {
		t.Fatalf("refused: %v, %v", got, err)
	}
	if v := f.View(); v.MayPair(&v.Env) || v.Primary.Session.Proven {
		t.Error("the primary pairs with a standby that may destroy its data")
	}
}

// What the primary learns while it answers must not make the standby's data seem dispensable.
func TestBeginRebuild_ReadsRecordLast(t *testing.T) {
	for name, c := range map[string]struct{ before, meanwhile func(nodetest.Node) }{
		"the pairing is known": {
			func(f nodetest.Node) { f.Gate.Pairing.Store(true) },
			func(f nodetest.Node) { f.Store.Set(recordtest.Paired()); f.Gate.Pairing.Store(false) },
		},
		"the lease is back, and with it a later epoch": {
			func(f nodetest.Node) { f.Store.SetLease(0) },
			func(f nodetest.Node) { f.Store.Set(recordtest.FailedOver()); f.Store.SetLease(time.Second) },
		},
	} {
		f := joining()
		c.before(f)
		f.Store.AfterRecord = func() { c.meanwhile(f) }
		got, err := PeerServer{Node: f.Node}.BeginRebuild(t.Context(),
			&pb.BeginRebuildRequest{Node: "b", Epoch: 1, Instance: "i1", Nonce: "n1"})
		if err != nil || got.Granted {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}
