package k3sdata

import (
	"bytes"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

// nodeAt returns a Node with a label and internal addresses.
func nodeAt(label string, addresses ...string) []byte {
	status := k3stest.Field(statusNodeInfo, k3stest.Field(infoKubeletVersion, []byte("v1.34.1+k3s1")))
	for _, a := range addresses {
		status = append(status, k3stest.Pair(statusAddresses, "InternalIP", a)...)
	}
	return k3stest.Object(k3stest.Pair(metaLabels, label, "true"), k3stest.Field(nodeStatus, status))
}

func TestRepair_ClearsOnlyThisServersStaleAddress(t *testing.T) {
	const local, gone = "127.0.0.1", "203.0.113.7"
	kv := k3stest.Datastore(t)
	role := serverRoles[0]
	for name, c := range map[string]struct {
		config string
		node   []byte
		stale  bool
	}{
		"moved":                     {node: nodeAt(role, gone), stale: true},
		"moved, from embedded etcd": {node: nodeAt(etcdRoleLabel, gone), stale: true},
		"unchanged":                 {node: nodeAt(role, local)},
		"only its second address":   {node: nodeAt(role, local, "2001:db8::7")},
		"no address yet":            {node: nodeAt(role)},
		"no network policy":         {node: nodeAt(role, gone), config: "disable-network-policy: true"},
	} {
		root := t.TempDir()
		other := nodeAt(role, gone)
		k3stest.Store(t, kv, map[string][]byte{nodesPrefix + "node1": other, nodesPrefix + "node2": c.node})
		k3stest.WriteFiles(t, root, map[string]string{k3sconfig.DefaultFile: "node-name: node2\n" + c.config})
		k, err := k3sconfig.Inspect(root)
		k3stest.Must(t, err)
		d, err := Diagnose(t.Context(), kv, k)
		k3stest.Must(t, err)
		k3stest.Must(t, d.Repair(t.Context(), kv, t.TempDir()))
		keys := k3stest.Keys(t, kv)
		own := keys[nodesPrefix+"node2"]
		right := bytes.Equal(own, c.node)
		if c.stale {
			right = !bytes.Contains(own, []byte(gone))
		}
		if !right || d.StaleAddress != c.stale || !bytes.Equal(keys[nodesPrefix+"node1"], other) {
			t.Errorf("%s: got %q and %q", name, d.Problems(), keys)
		}
	}
}

func TestForNewServers_KeepsOnlyTheAgentsAddresses(t *testing.T) {
	const key, address = nodesPrefix + "node1", "203.0.113.7"
	for label, want := range map[string][]byte{serverRoles[0]: nodeAt(serverRoles[0]), "agent": nodeAt("agent", address)} {
		var c Cluster
		c.Add(key, nodeAt(label, address), 1)
		if got := c.ForNewServers(key, nodeAt(label, address)); !bytes.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", label, got, want)
		}
	}
}
