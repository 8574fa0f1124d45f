package kubecheck

import (
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func TestK3sMistakes_OnlyWhatIsWrong(t *testing.T) {
	for file, want := range map[string][]string{
		"":                              nil,
		"token:abc":                     {"warn config.yaml, line 1"},
		"node-ip: 203.0.113.77":         {"warn not an address of this machine"},
		"cluster-cidr: 198.51.100.0/24": {"warn cluster-cidr 198.51.100.0/24 overlaps"},
		"cluster-cidr: 198.51.100.0/24\nflannel-backend: none": nil,
		"etcd-s3: true": {"warn k3s ignores etcd-s3 in // shimctl backup setup"},
		"kube-scheduler-arg: [leader-elect=false]": {"FAIL config.yaml, so the scheduler // to true"},
	} {
		t.Run(file, func(t *testing.T) {
			s := newServer(t)
			s.Config.Members = map[string]config.Member{"witness": {Raft: "198.51.100.3:2384"}}
			k3stest.WriteFiles(t, s.Root, map[string]string{k3sconfig.DefaultFile: file, k3stest.ServerDir + "token": "a"})
			doctortest.Expect(t, s.CheckK3sMistakes(t.Context()), want...)
		})
	}
}
