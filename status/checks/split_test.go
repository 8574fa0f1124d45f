package checks

import (
	"slices"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/status/collector"
)

// splitStatus is the status on one side of a split.
func splitStatus(self, other string, hasMajority bool) *pb.StatusResponse {
	state := &pb.NodeState{Role: "primary", SplitFrom: []string{other}}
	if hasMajority {
		state.LeaseLeftMs = 100
	}

	return &pb.StatusResponse{Node: self, Primary: self, Serving: hasMajority, Nodes: []*pb.NodeStatus{
		{Name: self, Self: true, Reachable: true, State: state},
		{Name: other, Exclusion: string(healthcode.Refused)},
		{Name: "w", Role: pb.WitnessRole, Reachable: hasMajority},
	}}
}

func TestSplit_OtherServersReportAddsNoAdvice(t *testing.T) {
	for _, c := range []struct{ own, other bool }{{true, false}, {false, true}, {false, false}} {
		st, now := splitStatus("a", "b", c.own), time.Now()
		members := Members(st)
		members[1].Answered, members[1].Report = true, collect(splitStatus("b", "a", c.other))

		collector := collector.Collector{Self: "a"}
		r := collector.Collect(now, Datastore(st, now), members)
		own := collect(st).Get(healthcode.ClusterSplit, "a").Remedy
		for _, step := range members[1].Report.Get(healthcode.ClusterSplit, "b").Remedy {
			if slices.Contains(r.Do(), step) && !slices.Contains(own, step) {
				t.Errorf("majorities %+v: the status on a advises %q, beside %q", c, step, own)
			}
		}
		if !r.Get(healthcode.ClusterSplit, "a").Fails() || !r.Get(healthcode.ClusterSplit, "b").Fails() {
			t.Errorf("majorities %+v: the problems are %v; want a split of both servers", c, r.Problems().Keys())
		}
	}
}
