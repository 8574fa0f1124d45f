package longhorn

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/internal/health"
	"kineshim/testkit/k3stest"
)

func TestCheck_IsSilentWithoutLonghorn(t *testing.T) {
	const trace = "/var/lib/longhorn/engine-binaries/old/longhorn"
	for name, prepare := range map[string]func(*cluster){
		"never installed": func(*cluster) {},
		"uninstalled": func(c *cluster) {
			c.change(func() { c.objects[lhSettings] = map[string]object{} })
			c.write(trace, "")
		},
		"the API fails": func(c *cluster) { c.change(func() { c.failing = []string{drivers, lhSettings} }) },
		"no k3s":        func(c *cluster) { c.root = c.t.TempDir() },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			prepare(c)
			doctortest.Expect(t, Check(t.Context(), c.root))
		})
	}
}

func TestCheck_PassesAnInstallationThatFollowsTheManual(t *testing.T) {
	c := newLonghorn(t)
	doctortest.Expect(t, Check(t.Context(), c.root), "ok no volume by force", "ok global settings", "ok all volumes")
}

func TestCheck_FindsLonghornBeforeItsDriver(t *testing.T) {
	c := newLonghorn(t)
	c.change(func() { clear(c.objects[drivers]) })
	c.set("auto-salvage", "false")
	c.expectWarnings("warn auto-salvage")
}

func TestCheck_UnreadableIsNoPass(t *testing.T) {
	for collection, pass := range map[string]string{
		drivers: "", classes: "", lhNodes: "", kubeNodes: "Kubernetes detaches no volume by force after a timeout",
		lhSettings: "the global settings suit two servers",
		lhVolumes:  "all volumes use the v1 engine, and keep their replicas on different nodes",
		lhReplicas: "all volumes use the v1 engine, and keep their replicas on different nodes",
	} {
		t.Run(path.Base(collection), func(t *testing.T) {
			c := newLonghorn(t)
			c.write("/var/lib/kubelet/plugins/driver.longhorn.io/csi.sock", "")
			c.change(func() { c.failing = []string{collection} })

			c.expectWarnings("warn can't check // run this again")
			if slices.ContainsFunc(Check(t.Context(), c.root), func(f health.Condition) bool { return f.Summary == pass }) {
				t.Errorf("it still reports that %s", pass)
			}
		})
	}

	t.Run("no kubeconfig", func(t *testing.T) {
		c := newLonghorn(t)
		c.write("/var/lib/longhorn/engine-binaries/current/longhorn", "")
		k3stest.Must(t, os.RemoveAll(filepath.Join(c.root, k3stest.ServerDir)))
		doctortest.Expect(t, Check(t.Context(), c.root), "warn can't check Longhorn // by hand")
	})

	t.Run("another API version", func(t *testing.T) {
		c := newCluster(t)
		c.merge(drivers, "driver.longhorn.io", `{}`)
		c.expectWarnings("warn lacks disable-force", "warn can't check Longhorn's disks, settings and volumes")
	})
}

func TestSettings_RemedyKeepsTheFormat(t *testing.T) {
	for _, tc := range []struct{ name, value, fixed string }{
		{"default-replica-count", "1", "2"},
		{"default-replica-count", "3", "2"},
		{"default-replica-count", "many", "2"},
		{"default-replica-count", `{"v1":"3","v2":"3"}`, `{"v1":"2","v2":"3"}`},
		{"default-replica-count", `{"v1":1,"v2":2}`, `{"v1":"2","v2":2}`},
		{"offline-replica-rebuilding", "false", "true"},
		{"offline-replica-rebuilding", `{"v1":"false","v2":"true"}`, `{"v1":"true","v2":"true"}`},
		{"offline-replica-rebuilding", `{"v2":"true"}`, `{"v1":"true","v2":"true"}`},
		{"offline-replica-rebuilding", `{"v1":"","v2":"'; exit 1; '"}`, `{"v1":"true","v2":"'; exit 1; '"}`},
		{"node-down-pod-deletion-policy", "delete-both-statefulset-and-deployment-pod", "do-nothing"},
		{"replica-soft-anti-affinity", "true", "false"},
		{"auto-salvage", "false", "true"},
		{"v1-data-engine", "", "true"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newLonghorn(t)
			c.set(tc.name, tc.value)
			c.follow(c.expectWarnings("warn the setting " + tc.name))

			c.expectWarnings()
			if got := c.objects[lhSettings][tc.name]["value"]; got != tc.fixed {
				t.Errorf("%s became %s, want %s", tc.value, got, tc.fixed)
			}
		})
	}
}

func TestSettings_OldLonghornCannotRebuildOffline(t *testing.T) {
	const name = "offline-replica-rebuilding"
	c := newLonghorn(t)
	c.set(name, "enabled")
	c.expectWarnings("warn no setting " + name + " // upgrade Longhorn")

	c.change(func() { delete(c.objects[lhSettings], name) })
	c.expectWarnings("warn no setting " + name + " // upgrade Longhorn")
}

func TestReplicaCount_ThreeFitWithAnAgent(t *testing.T) {
	c := newLonghorn(t)
	c.set("default-replica-count", "3")
	c.merge(classes, "longhorn", `{"parameters": {"numberOfReplicas": "3"}}`)
	c.merge(lhVolumes, "pvc-1", `{"spec": {"numberOfReplicas": 3}}`)
	c.expectWarnings("warn default-replica-count",
		`warn numberOfReplicas "3" instead of "2" // edit configmap longhorn-storageclass`, "warn shop/till")

	c.merge(lhNodes, "agent", `{}`)
	c.expectWarnings()
}

func TestClasses_RemedyReplacesTheClass(t *testing.T) {
	for _, parameters := range []string{
		`"numberOfReplicas": "1"`, `"dataEngine": "v2"`, `"replicaSoftAntiAffinity": "enabled"`,
		`"numberOfReplicas": "1", "dataLocality": "strict-local"`,
	} {
		c := newLonghorn(t)
		c.merge(classes, "it's fast", `{"provisioner": "driver.longhorn.io", "parameters": {%s}}`, parameters)
		c.follow(c.expectWarnings("warn the storage class it's fast // replace --force"))
		c.expectWarnings()
	}
}

func TestVolumes_RemedyPatchesEachVolume(t *testing.T) {
	for spec, want := range map[string]string{
		`"numberOfReplicas": 1`:                                       "ask for a single replica",
		`"numberOfReplicas": 2, "offlineRebuilding": "disabled"`:      "while they are detached",
		`"numberOfReplicas": 2, "replicaSoftAntiAffinity": "enabled"`: "on one node: $(exit 1) x, shop/till",
	} {
		c := newLonghorn(t)
		c.merge(lhVolumes, "pvc-1", `{"spec": {%s}}`, spec)
		c.merge(lhVolumes, "$(exit 1) x", `{"spec": {%s}}`, spec)
		c.follow(c.expectWarnings("warn " + want))
		c.expectWarnings()
	}
}

func TestVolumes_SomeNeedACopy(t *testing.T) {
	for spec, want := range map[string]string{
		`"dataEngine": "v2"`: "use the v2 engine",
		`"dataLocality": "strict-local", "numberOfReplicas": 1`: "are strict-local",
	} {
		c := newLonghorn(t)
		c.merge(lhVolumes, "pvc-1", `{"spec": {%s}}`, spec)
		c.expectWarnings("warn " + want + " // copy the data")
	}
}

func TestVolumes_ReplicasMustBeOnDifferentNodes(t *testing.T) {
	const onOneNode = `warn only one node: shop/till // {"spec":{"replicaAutoBalance":"least-effort"}}`
	for second, want := range map[string][]string{
		`"spec": {"nodeID": "node1"}`:                               {onOneNode},
		`"spec": {"nodeID": ""}`:                                    {onOneNode},
		`"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}`: {onOneNode},
		`"spec": {"failedAt": "2026-01-01T00:00:00Z"}`:              nil,
	} {
		c := newLonghorn(t)
		c.merge(lhReplicas, "on-node2", "{%s}", second)
		c.follow(c.expectWarnings(want...))
	}
}
