package kubecheck

import (
	"slices"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/finding"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
)

func TestCheckOptions_WarnsOfAnotherStoragePath(t *testing.T) {
	kv := k3stest.Datastore(t)
	k3stest.Store(t, kv, map[string][]byte{"/registry/minions/node2": k3stest.Object(slices.Concat(
		k3stest.Pair(11, "node-role.kubernetes.io/control-plane", "true"),
		k3stest.Pair(12, "k3s.io/node-args", `["server","--data-dir","/srv"]`)))})

	const same = "ok the same cluster-wide options"
	for config, want := range map[string][]string{
		"": {same, `warn "/srv/storage" on node2 // ` + volumes.AllowedFile},

		"default-local-storage-path: /srv/storage": {same},
	} {
		root := t.TempDir()
		k3stest.WriteFiles(t, root, map[string]string{
			k3sconfig.DefaultFile: "node-name: node1\n" + config, k3stest.ServerDir + "token": "token",
		})
		k, err := k3sconfig.Inspect(root)
		k3stest.Must(t, err)

		f := finding.Group{Check: DatastoreCheck}
		checkOptions(t.Context(), &f, k, kv)
		doctortest.Expect(t, f.All, want...)
	}
}

func TestCheckOptions_WarnsOnTheOlderServer(t *testing.T) {
	root := t.TempDir()
	k3stest.WriteFiles(t, root, map[string]string{
		k3sconfig.DefaultFile: "node-name: node1", k3stest.ServerDir + "token": "token",
	})
	k, err := k3sconfig.Inspect(root)
	k3stest.Must(t, err)

	for other, want := range map[string][]string{
		"v1.34.8+k3s1":  nil,
		"v1.34.9+k3s1":  nil,
		"v1.34.10+k3s1": {"warn v1.34.9+k3s1 here // install-command --version v1.34.10+k3s1 | sh'"},
		"v1.36.0+k3s1":  {"warn v1.36.0+k3s1 on the other // at most v1.35"},
	} {
		kv := k3stest.Datastore(t)
		k3stest.Store(t, kv, map[string][]byte{
			"/registry/minions/node1": k3stest.NodeAt("control-plane", "v1.34.9+k3s1"),
			"/registry/minions/node2": k3stest.NodeAt("control-plane", other),
			"/registry/minions/agent": k3stest.NodeAt("worker", "v1.35.0+k3s1"),
		})

		f := finding.Group{Check: DatastoreCheck}
		checkOptions(t.Context(), &f, k, kv)
		doctortest.Expect(t, f.All, want...)
		if len(f.All) > 0 && f.All[0].Code != healthcode.K3sVersionsDiffer {
			t.Errorf("the code is %q, want %q", f.All[0].Code, healthcode.K3sVersionsDiffer)
		}
	}
}

func TestCheckOptions_NamesCompression(t *testing.T) {
	kv := k3stest.Datastore(t)
	k3stest.Store(t, kv, map[string][]byte{"/registry/minions/node2": []byte("\x00k8s\x01")})

	f := finding.Group{Check: DatastoreCheck}
	checkOptions(t.Context(), &f, k3sconfig.Server{HasData: true}, kv)
	doctortest.Expect(t, f.All, "warn --storage-compression-config // Compressed objects")
}
