package k3sdata

import (
	"errors"
	"slices"
	"testing"

	core "k8s.io/api/core/v1"

	"kineshim/testkit/k3stest"
)

func TestAddresses_OfNodesAndPods(t *testing.T) {
	encode := func(object interface{ Marshal() ([]byte, error) }) []byte {
		encoded, err := object.Marshal()
		k3stest.Must(t, err)
		return append([]byte(objectPrefix), k3stest.Field(unknownRaw, encoded)...)
	}
	pod := func(phase core.PodPhase, ips ...core.PodIP) []byte {
		return encode(&core.Pod{Status: core.PodStatus{Phase: phase, PodIPs: ips}})
	}
	agent := &core.Node{
		Annotations: map[string]string{
			"flannel.alpha.coreos.com/public-ip": "198.51.100.7", "k3s.io/internal-ip": "192.0.2.7,2001:db8::7",
			"example.com/router": "192.0.2.254",
		},
		Spec: core.NodeSpec{PodCIDR: "10.42.1.0/24", PodCIDRs: []string{"10.42.1.0/24", "fd42::/64"}},
		Status: core.NodeStatus{Addresses: []core.NodeAddress{
			{Type: core.NodeInternalIP, Address: "192.0.2.8"}, {Type: core.NodeExternalIP, Address: "203.0.113.7"},
			{Type: core.NodeHostName, Address: "agent"},
		}},
	}
	keys := map[string][]byte{
		nodesPrefix + "agent":    encode(agent),
		podsPrefix + "a/running": pod(core.PodRunning, core.PodIP{IP: "10.0.0.5"}, core.PodIP{IP: "fd00::5"}),
		podsPrefix + "a/init":    pod(core.PodPending, core.PodIP{IP: "10.0.0.6"}),
		podsPrefix + "a/done":    pod(core.PodSucceeded, core.PodIP{IP: "10.0.0.7"}),
	}
	want := []string{
		"10.0.0.5", "10.0.0.6", "10.42.1.0/24", "192.0.2.7", "192.0.2.8", "198.51.100.7", "2001:db8::7", "203.0.113.7",
		"fd00::5", "fd42::/64",
	}

	kv := k3stest.Datastore(t)
	for _, wantErr := range []error{nil, ErrCompressed} {
		k3stest.Store(t, kv, keys)
		got, err := Addresses(t.Context(), kv)
		slices.Sort(got)
		if got = slices.Compact(got); !slices.Equal(got, want) || !errors.Is(err, wantErr) {
			t.Errorf("Addresses() = %v, %v; want %v, %v", got, err, want, wantErr)
		}
		keys[nodesPrefix+"a-large-one"] = []byte(compressedPrefix)
	}
}
