package kubecheck

import (
	"slices"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/finding"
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
