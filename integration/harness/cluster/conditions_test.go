package cluster

import (
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
)

func TestCheck_PassesOnlyForWhatIsReported(t *testing.T) {
	problems := []*proto.TakeoverProblem{{Need: "space", Why: "no space"}, {Need: "vip", Why: "no link"}}
	s := &proto.StatusResponse{
		NotArmed: []string{"no space"},
		Nodes:    []*proto.NodeStatus{{Name: B, Health: "nearly full", State: &proto.NodeState{TakeoverProblems: problems}}},
		Conditions: proto.Conditions(health.Report{
			health.Pass(healthcode.DiskTrouble, A), health.Fail(healthcode.DiskTrouble, B, nil).Say("Nearly full."),
		}),
	}

	for name, c := range map[string]struct {
		check  Check
		passes bool
	}{
		"failing":                {Failing(healthcode.DiskTrouble, B), true},
		"another subject fails":  {Failing(healthcode.DiskTrouble, A), false},
		"passing":                {Passing(healthcode.DiskTrouble, A), true},
		"unknown is not passing": {Passing(healthcode.DiskTrouble, Witness), false},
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
