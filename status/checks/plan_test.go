package checks

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/status/collector"
	"kineshim/status/words"
)

func TestOutagePlan_ChecksEachMachineOnceBeforeDoctor(t *testing.T) {
	kinds := []string{"no_answer", "refused", "handshake_timeout", "not_authenticated", "unresolved"}
	for _, ofPrimary := range kinds {
		for _, ofWitness := range kinds {
			st := &pb.StatusResponse{Node: "b", Primary: "a", Nodes: []*pb.NodeStatus{
				{Name: "a", DialFailure: ofPrimary, DialAddress: "a:2384"},
				{Name: "b", Self: true, Reachable: true, State: &pb.NodeState{Role: "standby", DataComplete: true}},
				{Name: "w", Role: pb.WitnessRole, DialFailure: ofWitness, DialAddress: "w:2384"},
			}}
			report := (&collector.Collector{Self: "b"}).Collect(time.Now(), Datastore(st, time.Now()), Members(st))

			// The safe step, one step for each machine, doctor, the last resort and the page.
			plan := report.Get(health.DatastoreUnavailable, "").Remedy
			if len(plan) != 6 || plan[3] != words.NarrowDown {
				t.Errorf("%s, %s: plan = %q, want 6 steps, with doctor as the fourth", ofPrimary, ofWitness, plan)
			}
		}
	}
}

// planAfter returns the outage once it has lasted for a while.
func planAfter(lasted time.Duration, st *pb.StatusResponse) health.Condition {
	col, began := collector.Collector{Self: st.GetNode()}, time.Now()
	col.Collect(began, Datastore(st, began), Members(st))
	return col.Collect(began.Add(lasted), Datastore(st, began), Members(st)).Get(health.DatastoreUnavailable, "")
}

func TestOutagePlan_MarksFallbacks(t *testing.T) {
	type status = *pb.StatusResponse
	const page, refused = "emergency.md", string(healthcode.Refused)

	for name, c := range map[string]struct {
		change           func(st status, a, b, w *pb.NodeStatus)
		steps, fallbacks []string
	}{
		"b is alone": {func(_ status, a, _, _ *pb.NodeStatus) { a.DialFailure = "no_answer" },
			[]string{"bring back a or w", "network of a", "network of w"}, []string{"narrow", "--alone", page}},
		"nobody can return": {func(_ status, a, _, w *pb.NodeStatus) { a.Exclusion, w.Exclusion = refused, refused },
			[]string{"--alone"}, []string{page}},
		"nobody can return, and a disk is low": {func(_ status, a, b, w *pb.NodeStatus) {
			a.Exclusion, w.Exclusion, b.State.DiskLow = refused, refused, true
		}, []string{"free space", "--alone"}, []string{page}},
		"both servers are void": {func(_ status, a, b, _ *pb.NodeStatus) {
			b.State.Void = "restored"
			a.Reachable, a.State = true, b.State
		}, []string{"--alone --force"}, []string{page}},
		"the wait for a start has expired": {func(st status, a, b, w *pb.NodeStatus) {
			st.Leader, a.Reachable, a.State, w.Reachable = "a", true, &pb.NodeState{Role: "starting"}, true
		}, []string{"still starting"}, []string{page}},
		"the wait without a cause has expired": {func(st status, a, _, w *pb.NodeStatus) {
			st.Leader, a.Reachable, w.Reachable = "a", true, true
		}, []string{"run shimctl doctor"}, []string{page}},
		"b has no data": {func(st status, _, b, w *pb.NodeStatus) {
			st.Leader, w.Reachable, b.State.DataComplete = "b", true, false
		}, []string{"network of a"}, []string{"init --from", page}},
		"an election takes long": {func(_ status, _, _, w *pb.NodeStatus) { w.Reachable = true },
			[]string{"no leader yet", "network of a"}, []string{"check the disks", page}},
	} {
		a, w := &pb.NodeStatus{Name: "a"}, &pb.NodeStatus{Name: "w", Role: pb.WitnessRole}
		b := &pb.NodeStatus{Name: "b", Self: true, Reachable: true, State: &pb.NodeState{Role: "standby", DataComplete: true}}
		st := &pb.StatusResponse{Node: "b", Primary: "a", Nodes: []*pb.NodeStatus{a, b, w}}
		c.change(st, a, b, w)

		plan := planAfter(time.Hour, st)
		if !slices.EqualFunc(plan.Steps(), c.steps, strings.Contains) ||
			!slices.EqualFunc(plan.Fallbacks, c.fallbacks, strings.Contains) {
			t.Errorf("%s: steps %q, fallbacks %q; want %q, %q", name, plan.Steps(), plan.Fallbacks, c.steps, c.fallbacks)
		}
	}
}

func TestNotArmed_DoesNotRepeatAnUnreachableStandby(t *testing.T) {
	r := collect(&pb.StatusResponse{Node: "a", Primary: "a", Serving: true, NotArmed: []string{"b is lost"},
		Nodes: []*pb.NodeStatus{{Name: "a", Self: true, Reachable: true}, {Name: "b"}}})

	if why := r.Why(); len(why) != 1 || !strings.HasSuffix(why[0], "Cause: b is unreachable.") {
		t.Errorf("Why() = %q, want only the cause", why)
	}
}
