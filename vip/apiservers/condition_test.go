package apiservers

import (
	"testing"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/vip/apibalancer"
)

func TestCondition(t *testing.T) {
	type states = []apibalancer.State
	cfg := config.Node{Name: "a", Members: map[string]config.Member{"a": {Peer: "a:2383"}, "b": {Peer: "b:2383"}}}
	other := apibalancer.State{Address: "b:6443", WasReady: true}
	for name, c := range map[string]struct {
		all       states
		installed bool
		want      health.Status
	}{
		"no balancer":        {nil, true, health.OK},
		"before k3s":         {states{{Local: true, Problem: "refused"}}, false, health.OK},
		"bound elsewhere":    {states{{Local: true, Problem: "refused"}}, true, health.Failing},
		"only the other":     {states{other, {Address: "a:6443", Problem: "refused"}}, false, health.Failing},
		"not listed":         {states{other}, true, health.Failing},
		"not checked yet":    {states{other, {Local: true}}, true, health.Unknown},
		"the other has died": {states{{Problem: "refused"}, {Local: true, WasReady: true}}, true, health.OK},
	} {
		if got := Condition(cfg, c.all, c.installed); got.Status != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
