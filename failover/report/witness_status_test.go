package report

import (
	"testing"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	pb "kineshim/proto"
)

// A leader whose disk is stuck stops its heartbeats, and doesn't learn that it has been deposed.
func TestWitnessStatus_DeposedLeaderTrustsItsProbes(t *testing.T) {
	newLeader := &pb.NodeStatus{Reachable: true, State: &pb.NodeState{Leader: true, LeaseLeftMs: 200}}

	for _, answers := range []bool{true, false} {
		v := &datanode.View{State: &state.State{}}
		v.Witness, v.In.Raft.WitnessHearsOther = "w", true
		v.Raft = state.RaftStatus{
			Leader: true,
			Heard:  map[string]time.Duration{"w": 2 * state.VoterReachable},
			Probes: map[string]state.Probe{"w": {LastSucceeded: answers}},
		}

		if got := witnessStatus(v, newLeader); got.Reachable != answers {
			t.Errorf("witnessStatus() = %v, want reachable: %v", got, answers)
		}
	}
}

// When a cut link returns, the witness hears the leader before the leader has its answer.
func TestWitnessStatus_StandbyNamesTheLeadersLink(t *testing.T) {
	silentMs := 2 * state.VoterReachable.Milliseconds()
	leader := &pb.NodeState{Leader: true, LeaseLeftMs: 200, WitnessContactMs: silentMs}

	for _, hearsLeader := range []bool{false, true} {
		v := &datanode.View{State: &state.State{}}
		v.Other, v.Witness, v.Peer.Last = "a", "w", leader
		v.In.Raft.WitnessHearsOther = hearsLeader
		v.Raft.Probes = map[string]state.Probe{"w": {LastSucceeded: true}}

		got := witnessStatus(v, &pb.NodeStatus{Reachable: true, State: leader})
		if got.UnreachableFrom != "a" {
			t.Errorf("hears the leader: %v: witnessStatus() = %v, want unreachable from a", hearsLeader, got)
		}
	}
}
