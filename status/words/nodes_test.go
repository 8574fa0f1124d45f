package words

import (
	"slices"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

func TestK3sStart_IsAwaitedIfOnlyItsServerKnowsOfIt(t *testing.T) {
	outage := observed.PodOutage{Down: []observed.DownServer{{Name: "node1"}}, Survivor: "node2"}
	ofNode2 := health.Report{
		health.Fail(healthcode.NodeNotReady, "node1", observed.UnreadyNode{}),
		health.Fail(healthcode.AddressWithoutNode, "", observed.AddressOnUnreadyNode{Server: "node1"}),
		health.Fail(healthcode.PodsWaiting, "", observed.WaitingPods{PodOutage: outage}),
		health.Fail(healthcode.PodsPinned, "", observed.PinnedPods{PodOutage: outage}),
	}

	for starting, want := range map[bool]string{true: awaitK3s("node1"), false: checkK3s("node1")} {
		access := observed.NoKubernetes{Starting: starting}
		ofNode1 := SayOne(health.Fail(healthcode.KubernetesUnreachable, "node1", access))
		for _, c := range Say(append(ofNode2, ofNode1)) {
			if !slices.Equal(c.Steps(), []string{want}) || c.Waiting != starting {
				t.Errorf("%s: steps %q, Waiting %v; want %q, %v", c.Code, c.Steps(), c.Waiting, want, starting)
			}
		}
	}
}
