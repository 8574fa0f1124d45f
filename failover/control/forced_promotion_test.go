package control

import (
	"strings"
	"testing"
	"time"

	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/state"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// A primary reports its WAL position only after its first observation of PostgreSQL, and may have
// served before that. If it dies in between, what it had written is unknown.
func TestPreviewForce_LossUnknownWithoutPrimaryPosition(t *testing.T) {
	for name, c := range map[string]struct {
		reported uint64
		known    bool
		lost     uint64
	}{"it has just been promoted": {0, false, 0}, "it was ahead": {1500, true, 500}} {
		f := nodetest.New("b", recordtest.Solo())
		f.Store.Raft.Leader, f.Store.Raft.Barrier = true, true
		f.S.Postgres.Data = postgres.DataState{Exists: true, Complete: true, SystemID: 7, Timeline: 2}
		f.S.Run.Up, f.S.Run.Obs, f.S.Run.ObsAt = true, postgres.Observation{InRecovery: true, Timeline: 2,
			ReceiveLSN: 1000, ReplayLSN: 1000}, time.Now()
		f.Receive(&pb.NodeState{Node: "a", Role: "primary", Epoch: 1, FlushLsn: c.reported}, time.Now())
		f.S.Peer.At = time.Now().Add(-time.Minute)
		p := previewForcedPromotion(f.Node)
		if !p.Possible || p.LossKnown != c.known || p.LossBytes != c.lost {
			t.Errorf("%s: %v", name, p)
		}
	}
}

func TestPreviewForce_RefusalGivesReason(t *testing.T) {
	leads := state.RaftStatus{Leader: true, Barrier: true, LeaderName: "b"}
	for name, c := range map[string]struct {
		raft state.RaftStatus
		peer *pb.NodeState // nil: silent
		want string        // "": it is possible
	}{
		"nothing":             {leads, nil, ""},
		"no leader":           {state.RaftStatus{}, nil, "both unreachable"},
		"the primary answers": {leads, &pb.NodeState{Node: "a", Role: "primary", GateOpen: true}, "without --force"},
		"the primary has lost its data, and still leads": {state.RaftStatus{LeaderName: "a"},
			&pb.NodeState{Node: "a", Role: "absent"}, "stop kineshim there"},
	} {
		f := nodetest.New("b", recordtest.Solo()).Following(2)
		f.Store.Raft = c.raft
		if c.peer != nil {
			f.Receive(c.peer, time.Time{})
		}
		if r := previewForcedPromotion(f.Node); r.Possible != (c.want == "") || !strings.Contains(r.Reason, c.want) {
			t.Errorf("%s: possible %v, %q; want %q", name, r.Possible, r.Reason, c.want)
		}
	}
}
