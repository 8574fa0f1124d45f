package kubecheck

import (
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func TestK3sSettings_FindsWhatKeepsK3sFromWorking(t *testing.T) {
	const agent, data = "run/systemd/units/invocation:k3s-agent.service", k3stest.ServerDir + "token"
	for name, c := range map[string]struct {
		files map[string]string
		want  []string
	}{
		"a server": {map[string]string{data: "a"}, nil},
		"an agent": {map[string]string{agent: "1"}, []string{"warn runs a k3s agent"}},
		"an agent with the drop-in": {map[string]string{agent: "1", k3sconfig.DefaultDropIn: "datastore-endpoint: x"},
			[]string{"FAIL disable --now k3s-agent"}},
		"an old address": {map[string]string{k3sconfig.DefaultDropIn: "node-ip: 203.0.113.77"},
			[]string{"FAIL node-ip 203.0.113.77 // shimctl k3s configure"}},
		"the member's address": {map[string]string{k3sconfig.DefaultFile: "bind-address: 192.0.2.1"}, nil},
		"another address": {map[string]string{k3sconfig.DefaultFile: "bind-address: 100.64.0.1"},
			[]string{"FAIL bind-address 100.64.0.1 // apiserver.servers"}},
		"another port": {map[string]string{data: "a", k3sconfig.DefaultFile: "https-listen-port: 16443"},
			[]string{"FAIL https-listen-port 16443 // apiserver.server_port: 16443"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			s.Config.APIServer.Servers = []string{"192.0.2.1:6443", "192.0.2.2:6443"}
			k3stest.WriteFiles(t, s.Root, c.files)
			doctortest.Expect(t, s.CheckK3sSettings(), c.want...)
		})
	}
}
