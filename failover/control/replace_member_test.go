package control

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/state"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"
)

// replacer is a, a solo primary and leader, with a store that applies proposals.
func replacer(t *testing.T, rec *record.Record) (nodetest.Node, Server) {
	t.Helper()
	f := nodetest.New("a", rec).Serving(rec.Epoch)
	f.Store.Raft = state.RaftStatus{Leader: true, Barrier: true, Heard: map[string]time.Duration{"w": time.Minute, "b": 0}}
	f.Store.OnPropose = func(_ context.Context, c record.Command) (datanode.Outcome, error) {
		now, _ := f.Store.Record()
		next, err := now.Apply(c)
		if err != nil {
			return datanode.NotDone, err
		}
		f.Store.Set(&next)
		return datanode.Done, nil
	}
	return f, Server{Node: f.Node, Enroller: enroller{}}
}

type enroller struct{}

func (enroller) NewServerID(name string, remote bool) string {
	if remote {
		return name + "-" + record.RemoteMark + "new"
	}
	return name + "-new"
}

func (enroller) Enroll(rec *record.Record, q *pb.ReplaceRequest, r *pb.ReplaceResponse) error {
	m, _ := rec.Member(q.Node)
	r.Enrolment = []byte("for " + m.ServerID)
	return nil
}

func (enroller) Defer(_ *pb.ReplaceRequest, r *pb.ReplaceResponse) error {
	r.Token = "deferred"
	return nil
}

// The standby must never receive the CA that its own replacement creates.
func TestReplace_OfCallerWaitsForToken(t *testing.T) {
	f, _ := replacer(t, recordtest.Solo())
	f.Store.Raft.Heard["w"] = 0
	s := PeerServer{Node: f.Node, Enroller: enroller{}}
	r, err := s.Replace(t.Context(), &pb.ReplaceRequest{Node: "b", Alive: true, TokenValidMs: 1})
	if rec, _ := f.Store.Record(); err != nil || r.Token != "deferred" || r.Enrolment != nil || rec.Incarnation != 1 {
		t.Errorf("%v, %v", r, err)
	}
	if r, err = s.Replace(t.Context(), &pb.ReplaceRequest{Node: "b", Alive: true}); err != nil || r.Done {
		t.Errorf("without a token: %v, %v", r, err)
	}
}

func TestReplace_EnrollsLostMember(t *testing.T) {
	f, s := replacer(t, recordtest.Solo())
	check, err := s.Replace(t.Context(), &pb.ReplaceRequest{Node: "w", Check: true})
	if rec, _ := f.Store.Record(); err != nil || !check.Done || check.Alive || rec.Incarnation != 1 {
		t.Fatalf("%v, %v", check, err)
	}
	r, err := s.Replace(t.Context(), &pb.ReplaceRequest{Node: "w", Operator: "anna", Address: "h:1"})
	rec, _ := f.Store.Record()
	if err != nil || !r.Done || string(r.Enrolment) != "for w-new" || r.OldServerId != "w-1" || r.ServerId != "w-new" ||
		r.Role != "witness" {
		t.Fatalf("%v, %v", r, err)
	}
	if m, _ := rec.Member("w"); m.ServerID != "w-new" || m.Address != "h:1" ||
		rec.History[len(rec.History)-1].Why != "by anna" {
		t.Errorf("%+v", rec)
	}
	if f.S.Requests.Replace != "" {
		t.Error("the request remains, so the cluster is never paired again")
	}
}

func TestReplace_Refusals(t *testing.T) {
	for name, tc := range map[string]struct {
		q     *pb.ReplaceRequest
		spoil func(nodetest.Node)
		why   string
	}{
		"itself":         {&pb.ReplaceRequest{Node: "a"}, nil, "is the primary"},
		"unknown member": {&pb.ReplaceRequest{Node: "x"}, nil, "no member"},
		"no address":     {&pb.ReplaceRequest{Node: "w", Address: "h"}, nil, "not host:port"},
		"no majority": {&pb.ReplaceRequest{Node: "w"}, func(f nodetest.Node) {
			f.Store.Raft.Leader = false
		}, "b must be reachable"},
		"no majority either": {&pb.ReplaceRequest{Node: "b"}, func(f nodetest.Node) {
			f.Store.Raft.Leader = false
		}, "w must be reachable"},
		"on a void node": {&pb.ReplaceRequest{Node: "w"}, func(f nodetest.Node) {
			f.Store.Raft.Void = "copied"
		}, "itself is excluded"},
		"on the standby": {&pb.ReplaceRequest{Node: "w"}, func(f nodetest.Node) {
			f.Store.Set(recordtest.FailedOver())
		}, "run this on b"},
		"before there is a cluster": {&pb.ReplaceRequest{Node: "w"}, func(f nodetest.Node) {
			f.Store.Set(&record.Record{})
		}, "not initialized"},
		"twice at once": {&pb.ReplaceRequest{Node: "w"}, func(f nodetest.Node) {
			f.S.Requests.Replace = "b"
		}, "at the moment"},
		"while the third is down": {&pb.ReplaceRequest{Node: "w", Alive: true}, func(f nodetest.Node) {
			f.Store.Raft.Heard = map[string]time.Duration{"w": 0, "b": time.Minute}
		}, "Bring b back first"},
		"while the third is excluded": {&pb.ReplaceRequest{Node: "w"}, func(f nodetest.Node) {
			f.Store.Raft.Apart = map[string]string{"b": "it was wiped"}
		}, "b does not respond"},
		"before the third has joined": {&pb.ReplaceRequest{Node: "w"}, func(f nodetest.Node) {
			f.Store.Raft.Apart = map[string]string{"b": "new"}
			f.Store.Raft.Exclusions = map[string]healthcode.Exclusion{"b": healthcode.NotJoined}
		}, "Join it first"},
		"a live witness": {&pb.ReplaceRequest{Node: "w"}, func(f nodetest.Node) {
			f.Store.Raft.Heard["w"] = 0
		}, "--yes"},
		"a live standby": {&pb.ReplaceRequest{Node: "b"}, func(f nodetest.Node) {
			f.S.Peer = state.Peer{Last: &pb.NodeState{Node: "b"}, At: time.Now()}
		}, "--yes"},
	} {
		t.Run(name, func(t *testing.T) {
			f, s := replacer(t, recordtest.Solo())
			if tc.spoil != nil {
				tc.spoil(f)
			}
			r, err := replaceMember(t.Context(), f.Node, s.Enroller, tc.q)
			if rec, _ := f.Store.Record(); err != nil || r.Done || !strings.Contains(r.Reason, tc.why) || rec.Incarnation > 1 {
				t.Errorf("%v, %v", r, err)
			}
		})
	}
}

// After shimctl serve --alone only this node votes, and the others are replaced one after the
// other.
func TestReplace_AbandonedMembersAreNotRequired(t *testing.T) {
	rec := *recordtest.Solo()
	rec.Members = slices.Clone(rec.Members)
	for i := range rec.Members {
		rec.Members[i].Lost = rec.Members[i].Name != "a"
	}
	f, s := replacer(t, &rec)
	f.Store.Raft.Heard = map[string]time.Duration{}
	for _, node := range []string{"w", "b"} {
		if r, err := s.Replace(t.Context(), &pb.ReplaceRequest{Node: node, Check: true}); err != nil || !r.Done {
			t.Errorf("%s: %v, %v", node, r, err)
		}
	}
}

// A rejected witness gets no heartbeats, so it doesn't count as alive.
func TestReplace_RejectedMemberCountsAsLost(t *testing.T) {
	f, s := replacer(t, recordtest.Solo())
	f.Store.Raft.Heard["w"] = 0
	f.Store.Raft.Apart = map[string]string{"w": "it was wiped"}
	if r, err := s.Replace(t.Context(), &pb.ReplaceRequest{Node: "w", Check: true}); err != nil || !r.Done || r.Alive {
		t.Errorf("%v, %v", r, err)
	}
}
