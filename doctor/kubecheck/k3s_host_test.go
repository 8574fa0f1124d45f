package kubecheck

import (
	"fmt"
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func TestCheckK3sHost_CgroupsAndCommandLine(t *testing.T) {
	for name, c := range map[string]struct{ v2, v1, args, want string }{
		"cgroup v2":       {v2: "cpu io memory pids\n"},
		"cgroup v1":       {v1: "4:memory:/\n"},
		"Raspberry Pi OS": {v2: "cpuset cpu io pids\n", v1: "0::/memory\n", want: "cgroup_enable=memory"},
		"a shared option": {v2: "memory", args: "--secrets-encryption=true", want: "again: secrets-encryption"},
		"another option":  {v2: "memory", args: "--debug"},
	} {
		root := t.TempDir()
		k3stest.WriteFiles(t, root, map[string]string{
			k3sconfig.DefaultFile:              "datastore-endpoint: https://127.0.0.1:2379",
			"sys/fs/cgroup/cgroup.controllers": c.v2,
			"proc/self/cgroup":                 c.v1,
			"etc/systemd/system/k3s.service":   "ExecStart=k3s server " + c.args,
		})
		got := Server{Root: root}.CheckK3sHost()
		if (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
}
