package enroll

import (
	"slices"
	"testing"

	"kineshim/enroll/hostfirewall"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func TestAddK3sNeeds_OpensFlannelsPort(t *testing.T) {
	for variables, want := range map[string]hostfirewall.Port{
		"": "8472/udp", "K3S_FLANNEL_VXLAN_PORT=4789": "4789/udp", "K3S_FLANNEL_VXLAN_PORT='1; reboot'": "8472/udp",
	} {
		root := t.TempDir()
		k3stest.WriteFiles(t, root, map[string]string{k3sconfig.VariablesFile: variables})
		k, err := k3sconfig.Inspect(root)
		k3stest.Must(t, err)

		var needs hostfirewall.Needs
		addK3sNeeds(&needs, config.Node{}, k)
		if !slices.Equal(needs.Internal, []hostfirewall.Port{kubeletPort, want}) {
			t.Errorf("with %q, the internal ports are %q; want the kubelet's and %s", variables, needs.Internal, want)
		}
	}
}
