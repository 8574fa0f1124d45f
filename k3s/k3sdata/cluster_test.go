package k3sdata

import (
	"slices"
	"testing"

	core "k8s.io/api/core/v1"

	"kineshim/testkit/k3stest"
)

func TestUnreadyNodes(t *testing.T) {
	stored := map[string][]byte{}
	for name, ready := range map[string]core.ConditionStatus{"up": core.ConditionTrue, "dead": core.ConditionUnknown} {
		node := core.Node{Status: core.NodeStatus{Conditions: []core.NodeCondition{
			{Type: core.NodeMemoryPressure, Status: core.ConditionTrue}, {Type: core.NodeReady, Status: ready},
		}}}
		encoded, err := node.Marshal()
		k3stest.Must(t, err)
		stored[nodesPrefix+name] = append([]byte(objectPrefix), k3stest.Field(unknownRaw, encoded)...)
	}
	kv := k3stest.Datastore(t)
	k3stest.Store(t, kv, stored)

	if got, err := UnreadyNodes(t.Context(), kv); err != nil || !slices.Equal(got, []string{"dead"}) {
		t.Errorf("UnreadyNodes() = %q, %v; want dead", got, err)
	}
}
