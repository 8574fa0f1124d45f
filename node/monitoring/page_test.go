package monitoring

import (
	"math"
	"slices"
	"testing"
	"time"

	"kineshim/internal/health/appstatus"
	"kineshim/kineshim/native"
	pb "kineshim/proto"
	"kineshim/status/checks/checkstest"
	"kineshim/status/statuspage"
	"kineshim/status/statustext"
)

func TestClusterView_HidesStaleState(t *testing.T) {
	st := &pb.StatusResponse{
		Primary: "b", Mode: "solo", InSync: []string{"b"}, Serving: true,
		NotArmed: []string{"the standby a is not reachable"},
		Nodes: []*pb.NodeStatus{
			{Name: "a", Role: "data", Health: "not running", State: &pb.NodeState{Role: "primary", GateOpen: true}},
			{Name: "b", Role: "data", Self: true, Reachable: true, Health: "ok",
				State: &pb.NodeState{Role: "primary", GateOpen: true}},
			{Name: "w", Role: "witness", Reachable: true, Health: "ok"},
		},
	}
	c := clusterView(st)
	c.Show(checkstest.Report(st), statustext.Facts(st, nil, appstatus.Applications{}))
	if a := c.Machines[0]; a.State != statuspage.Bad || a.Role != "no contact" || len(a.Facts) != 1 {
		t.Errorf("%+v", a)
	}
	if o := c.IfLost[0]; o.Machine != "b" || o.State != statuspage.Bad {
		t.Errorf("%+v", o)
	}
}

func TestWritten_ComputesRates(t *testing.T) {
	now := time.Unix(1000, 0)
	before := written{at: now, revision: 100, commits: 10, seconds: 1}
	after := written{at: now.Add(10 * time.Second), revision: 150, commits: 30, seconds: 1.1, lag: 2}
	if got := after.since(before); got[0] != 5 || math.Abs(got[1]-5) > 1e-9 || got[2] != 2 {
		t.Errorf("%v, want 5 writes a second of 5 ms, and 2 s behind", got)
	}
	imported := written{at: after.at, revision: before.revision + native.RevisionJump}
	for why, got := range map[string]statuspage.Sample{
		"the revision before isn't known": after.since(written{at: now}), "data were imported": imported.since(before),
	} {
		if !math.IsNaN(got[0]) {
			t.Errorf("%v writes a second, and %s", got[0], why)
		}
	}
}

func TestClusterView_ShowsBothDisks(t *testing.T) {
	for _, c := range []struct {
		other *pb.NodeState
		want  []string
	}{
		{&pb.NodeState{DiskFreeBytes: 1 << 29, DiskTotalBytes: 10 << 30}, []string{"0.5 of 10.0 GiB free (5%)"}},
		{&pb.NodeState{}, nil}, // an older version
	} {
		st := &pb.StatusResponse{Nodes: []*pb.NodeStatus{
			{Name: "node1", Self: true, State: &pb.NodeState{DiskFreeBytes: 30 << 30, DiskTotalBytes: 40 << 30}},
			{Name: "node2", Reachable: true, State: c.other},
		}}
		var got []string
		for _, m := range clusterView(st).Machines {
			for _, f := range m.Facts {
				if f.Name == "disk" {
					got = append(got, f.Value)
				}
			}
		}
		if want := append([]string{"30.0 of 40.0 GiB free (75%)"}, c.want...); !slices.Equal(got, want) {
			t.Errorf("disks = %q, want %q", got, want)
		}
	}
}
