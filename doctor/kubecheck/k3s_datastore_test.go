package kubecheck

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/probe"
)

func TestDatastore_FindsEmbeddedEtcdLeftovers(t *testing.T) {
	k3s := func(args string) probe.Unit {
		return probe.Unit{"LoadState": "loaded",
			"ExecStart": "{ path=/usr/local/bin/k3s ; argv[]=/usr/local/bin/k3s server " + args + " ; ignore_errors=no }"}
	}
	const endpoint = "datastore-endpoint: https://127.0.0.1:2379\n"
	for name, tc := range map[string]struct {
		k3s    probe.Unit
		config string
		etcd   bool
		want   []string
	}{
		"no k3s":                {config: endpoint, etcd: true},
		"k3s with its own etcd": {k3s: k3s("--cluster-init"), etcd: true},
		"well configured":       {k3s: k3s(""), config: endpoint, want: []string{"ok k3s uses its datastore-endpoint"}},
		"the old etcd is there": {k3s: k3s("--datastore-endpoint https://127.0.0.1:2379"), etcd: true,
			want: []string{"FAIL k3s has an embedded etcd // sudo shimctl k3s migrate"}},
		"saved with a mark": {k3s: k3s(""), config: "\ufeff" + endpoint, etcd: true,
			want: []string{"FAIL k3s has an embedded etcd // sudo shimctl k3s migrate"}},
		"it was to make an etcd": {k3s: k3s(""), config: endpoint + "cluster-init: true\n",
			want: []string{"FAIL k3s has both cluster-init and datastore-endpoint // remove cluster-init"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			config := filepath.Join(dir, "config.yaml")
			if err := os.WriteFile(config, []byte(tc.config), 0o600); err != nil {
				t.Fatal(err)
			}
			if tc.etcd {
				if err := os.MkdirAll(filepath.Join(dir, "member"), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			doctortest.Expect(t, newServer(t).CheckDatastore(tc.k3s, config, dir), tc.want...)
		})
	}
}
