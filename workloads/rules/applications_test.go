package rules

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	core "k8s.io/api/core/v1"
)

func TestApplications_CountOnlyPodsOnWorkingMachines(t *testing.T) {
	c := newCluster()
	c.add("Deployment", "podless", "node1")
	c.Pods = c.Pods[:0]
	c.add("Job", "report", "node1")
	c.add("Deployment", "web", "node1", "node2")
	volume := c.mount(c.add("StatefulSet", "db", "node2"), core.ReadWriteOnce)
	volume.Local = &core.LocalVolumeSource{}
	terms := []core.NodeSelectorTerm{{MatchExpressions: []core.NodeSelectorRequirement{
		{Key: core.LabelHostname, Operator: core.NodeSelectorOpIn, Values: []string{"node2"}},
	}}}
	volume.NodeAffinity = &core.VolumeNodeAffinity{Required: &core.NodeSelector{NodeSelectorTerms: terms}}
	c.Claims[0].UID = "claim"
	c.Nodes[1].Annotations[ServerAnnotation] = "second"
	second, podless := []string{"second"}, Workload{"Deployment", "shop", "podless"}
	want := []Application{
		{Workload: Workload{"StatefulSet", "shop", "db"}, Wanted: 1, On: second,
			Volumes: []Volume{{"data", "claim", second}}},
		{Workload: podless, Wanted: 1, NoPods: true},
		{Workload: Workload{"Deployment", "shop", "web"}, Ready: 1, Wanted: 2, On: []string{"node1"}},
	}
	got := c.Applications("second")
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	o := c.Outage("second", now).Continue(Outage{Waiting: []Workload{podless, want[2].Workload}}, got, true)
	if !cmp.Equal(o.Pending, []Workload{podless}) {
		t.Errorf("an application without a pod must stay in the outage: %+v", o)
	}
}

func TestForecast_HostPathDoesNotBlockAnnotatedPod(t *testing.T) {
	for blocked, source := range map[bool]core.VolumeSource{
		false: {HostPath: &core.HostPathVolumeSource{Path: "/srv"}},
		true:  {NFS: &core.NFSVolumeSource{Server: "10.0.0.1"}},
	} {
		c := newCluster()
		p := c.add("Deployment", "till", "node1")
		p.Annotations[KindAnnotation] = string(Stateless)
		p.Spec.Volumes = []core.Volume{{Name: "data", VolumeSource: source}}
		p.Spec.Containers[0].VolumeMounts = []core.VolumeMount{{Name: "data"}}
		if o := c.Forecast("node1")[0]; o.Blocked != blocked || o.Data.Availability != Unavailable {
			t.Errorf("%+v", o)
		}
	}
}
