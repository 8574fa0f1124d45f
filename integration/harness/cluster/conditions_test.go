package cluster

import (
	"testing"

	"kineshim/internal/health"
	"kineshim/proto"
)

func TestCheck_PassesOnlyForWhatIsReported(t *testing.T) {
	problems := []*proto.TakeoverProblem{{Need: "space", Why: "no space"}, {Need: "vip", Why: "no link"}}
	s := &proto.StatusResponse{
		NotArmed: []string{"no space"},
		Nodes:    []*proto.NodeStatus{{Name: B, Health: "nearly full", State: &proto.NodeState{TakeoverProblems: problems}}},
		Conditions: proto.Conditions(health.Report{
			health.Pass(health.DiskTrouble, A), health.Fail(health.DiskTrouble, B, "Nearly full."),
		}),
	}

	for name, c := range map[string]struct {
		check  Check
		passes bool
	}{
		"failing":                {Failing(health.DiskTrouble, B), true},
		"another subject fails":  {Failing(health.DiskTrouble, A), false},
		"passing":                {Passing(health.DiskTrouble, A), true},
		"unknown is not passing": {Passing(health.DiskTrouble, Witness), false},
		"stated need":            {TakeoverLacks(B, "space"), true},
		"unstated need":          {TakeoverLacks(B, "vip"), false},
		"all phrases":            {HealthSays(B, "nearly", "full"), true},
		"missing phrase":         {HealthSays(B, "nearly", "empty"), false},
		"missing member":         {HealthSays(A, "full"), false},
	} {
		if why := c.check(s); (why == "") != c.passes {
			t.Errorf("%s: the check returned %q; want it to pass: %t", name, why, c.passes)
		}
	}
}
