package rules

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestForecast_Data(t *testing.T) {
	nfs := func(server string) core.PersistentVolumeSource {
		return core.PersistentVolumeSource{NFS: &core.NFSVolumeSource{Server: server}}
	}
	csi := func(driver string) core.PersistentVolumeSource {
		return core.PersistentVolumeSource{CSI: &core.CSIPersistentVolumeSource{
			Driver: driver, VolumeAttributes: map[string]string{"server": "nas"}}}
	}
	const once, many = core.ReadWriteOnce, core.ReadWriteMany
	for name, tc := range map[string]struct {
		owner  string
		mode   core.PersistentVolumeAccessMode
		source core.PersistentVolumeSource
		kind   Kind
		want   Availability
		warns  bool
	}{
		"SQLite on a NAS":      {"Deployment", many, nfs("nas"), Stateless, Available, true},
		"ReadWriteOnce on NFS": {"Deployment", once, csi(nfsDriver), Exclusive, Available, true},
		"a StatefulSet on NFS": {"StatefulSet", many, nfs("nas"), Exclusive, Available, false},
		"NFS from this node":   {"StatefulSet", many, nfs("10.0.0.1"), Exclusive, Unavailable, false},
		"another driver":       {"Deployment", once, csi("linstor.csi.linbit.com"), Exclusive, Unknown, false},
		"unreadable replicas":  {"Deployment", once, csi(longhornDriver), Exclusive, Unknown, false},
		"local-path": {"Deployment", once, core.PersistentVolumeSource{HostPath: &core.HostPathVolumeSource{}},
			Pinned, Unavailable, false},
	} {
		c := newCluster()
		p := c.add(tc.owner, "app", "node1")
		c.mount(p, tc.mode).PersistentVolumeSource, p.Spec.Containers[0].VolumeMounts = tc.source, []core.VolumeMount{{}}
		c.add("Deployment", "web", "node1")
		all := c.Forecast("node1")
		if o := all[0]; o.Kind != tc.kind || o.Data.Availability != tc.want || all[1].Data != (Data{}) ||
			strings.Contains(strings.Join(o.Warnings, ""), "StatefulSet") != tc.warns {
			t.Errorf("%s: %+v", name, all)
		}
	}
}

// Whatever state the replicas are in, the forecast, the drain and the refusals agree on whether the data
// survives node1.
func TestLonghorn_OnlyGoodCopyIsProtected(t *testing.T) {
	outcomes := map[[2]bool]int{}
	for seed := range uint64(500) {
		r, c := rand.New(rand.NewPCG(seed, 0)), newCluster()
		p := c.add("StatefulSet", "db", "node1")
		c.mount(p, core.ReadWriteOnce).CSI = &core.CSIPersistentVolumeSource{Driver: longhornDriver, VolumeHandle: "v"}
		attached, ready := r.IntN(2) == 0, r.IntN(4) > 0
		if c.ReplicasKnown = true; attached {
			c.Nodes[0].Status.VolumesAttached = []core.AttachedVolume{{Name: "kubernetes.io/csi/driver.longhorn.io^v"}}
		}
		if !ready {
			setReady(&c.Nodes[1], core.ConditionUnknown, 0)
		}
		good, own := map[string]bool{}, 0
		for range r.IntN(4) {
			var replica Replica
			spec := &replica.Spec
			spec.VolumeName, spec.NodeID, spec.HealthyAt = "v", []string{"node1", "node2", ""}[r.IntN(3)], ago(0)
			switch own++; r.IntN(10) {
			case 0:
				spec.HealthyAt = "" // it is being rebuilt
			case 1:
				spec.FailedAt = ago(0)
			case 2:
				replica.Metadata.DeletionTimestamp = &metav1.Time{}
			case 3:
				spec.VolumeName, own = "another", own-1
			default:
				good[spec.NodeID] = true
			}
			c.Replicas = append(c.Replicas, replica)
		}
		survives := good["node2"] && ready
		only := good["node1"] && !survives
		rebuilding, others := c.OnlyOn("node1")
		o, step := c.Forecast("node1")[0], c.Drain(&c.Nodes[0], now)
		if (o.Data.Availability == Available) != survives || slices.Contains(o.Obstacles, o.Data.Why) == survives ||
			(len(step.Staying) > 0) != only || (len(rebuilding)+len(others) > 0) != only ||
			(len(rebuilding) > 0) != (only && attached && own > 1) {
			t.Fatalf("seed %d: %+v: got %+v, %+v, %v, %v", seed, c.Replicas, o, step, rebuilding, others)
		}
		outcomes[[2]bool{survives, len(rebuilding) > 0}]++
	}
	if len(outcomes) != 3 {
		t.Errorf("the seeds cover only %v", outcomes)
	}
}
