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
)

func TestReachable_ShowsTheEvidence(t *testing.T) {
	members := []*pb.NodeStatus{
		{Name: "b"}, {Name: "w", Role: pb.WitnessRole}, {Name: "w", Role: pb.WitnessRole, Remote: true},
	}
	for kind, want := range map[string]struct {
		says        []string
		blamesPower bool
	}{
		"no_answer":            {[]string{"no answer from host:2384", "firewall drops"}, true},
		"refused":              {[]string{"host:2384 refused", "is stopped", "without a rate limit"}, false},
		"handshake_timeout":    {[]string{"handshake timed out", "is hung", "large packets"}, false},
		"not_authenticated":    {[]string{"didn't authenticate", "lost its state"}, false},
		"unresolved":           {[]string{"can't be resolved", "DNS record"}, false},
		"no_route":             {[]string{"no route to host:2384", "ip route"}, false},
		"":                     {nil, true},
		"from_a_later_release": {nil, true},
	} {
		for _, n := range members {
			n.DialFailure, n.DialAddress = kind, "host:2384"
			st := &pb.StatusResponse{Node: "a", Nodes: []*pb.NodeStatus{n}}
			c := health.Report(Datastore(st, time.Now())).Get(healthcode.MemberUnreachable, n.Name)

			text := strings.Join(slices.Concat(c.Details, c.Remedy), "\n")
			isMissing := func(words string) bool { return !strings.Contains(text, words) }
			lacksWords := slices.ContainsFunc(want.says, isMissing)
			if !c.Fails() || lacksWords || strings.Contains(text, "check the power") != want.blamesPower {
				t.Errorf("%q, %v: got\n%s\nwant %+v", kind, n, text, want)
			}
		}
	}
}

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
			if len(plan) != 6 || plan[3] != healthcode.NarrowDown {
				t.Errorf("%s, %s: plan = %q, want 6 steps, with doctor as the fourth", ofPrimary, ofWitness, plan)
			}
		}
	}
}
