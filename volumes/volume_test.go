package volumes

import (
	"encoding/json"
	"fmt"
	"testing"

	core "k8s.io/api/core/v1"
)

func decode[T any](t *testing.T, text string) (all []T) {
	t.Helper()
	if err := json.Unmarshal([]byte("["+text+"]"), &all); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestFrom_FindsTheServerOrSaysWhatIsNotCovered(t *testing.T) {
	nodes := decode[core.Node](t, `{"metadata": {"name": "agent"}}, {"metadata": {"name": "node1",
		"labels": {"kubernetes.io/hostname": "host1", "node-role.kubernetes.io/control-plane": "true"}}}`)
	claims := decode[core.PersistentVolumeClaim](t, `{"metadata": {"uid": "1"}, "spec": {"volumeName": "pv"}}`)
	const local, elsewhere = `"local": {"path": "/a"}`, "not a directory on one server"
	for _, c := range []struct{ uid, source, hosts, server, uncovered string }{
		{"1", local, `"host1"`, "node1", ""},
		{"1", `"hostPath": {"path": "/a"}`, `"deleted"`, "deleted", ""},
		{"1", local, `"agent"`, "agent", "on an agent"},
		{"2", local, `"host1"`, "", "not bound"},
		{"1", local, `"host1", "agent"`, "", elsewhere},
		{"1", local + `, "volumeMode": "Block"`, `"host1"`, "", elsewhere},
		{"1", `"nfs": {"path": "/a"}`, `"host1"`, "", elsewhere},
	} {
		pvs := decode[core.PersistentVolume](t, fmt.Sprintf(`{"metadata": {"name": "pv"},
			"spec": {"claimRef": {"uid": %q}, %s, "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions":
			[{"key": "kubernetes.io/hostname", "operator": "In", "values": [%s]}]}]}}}}`, c.uid, c.source, c.hosts))
		if v := From(claims, pvs, nodes)[0]; v.Server != c.server || v.Uncovered != c.uncovered {
			t.Errorf("%+v: got server %q, uncovered %q", c, v.Server, v.Uncovered)
		}
	}
}
