package rules

import (
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
)

func TestClassify(t *testing.T) {
	type edit = func(*Cluster, *core.Pod)
	annotate := func(value string) edit {
		return func(_ *Cluster, p *core.Pod) { p.Annotations[KindAnnotation] = value }
	}
	hostPath := func(path string, readOnly bool) edit {
		return func(_ *Cluster, p *core.Pod) {
			p.Spec.Volumes = []core.Volume{{Name: "v",
				HostPath: &core.HostPathVolumeSource{Path: path}}}
			p.Spec.Containers[0].VolumeMounts = []core.VolumeMount{{Name: "v", ReadOnly: readOnly}}
		}
	}
	volumeOn := func(nodes ...string) edit {
		return func(c *Cluster, p *core.Pod) {
			c.mount(p, core.ReadWriteOnce).NodeAffinity = &core.VolumeNodeAffinity{Required: &core.NodeSelector{
				NodeSelectorTerms: []core.NodeSelectorTerm{{MatchExpressions: []core.NodeSelectorRequirement{
					{Key: core.LabelHostname, Operator: core.NodeSelectorOpIn, Values: nodes}}}}}}
		}
	}
	shared := func(c *Cluster, p *core.Pod) { c.mount(p, core.ReadWriteMany) }
	tolerate := func(t core.Toleration) edit {
		return func(_ *Cluster, p *core.Pod) { p.Spec.Tolerations = []core.Toleration{t} }
	}
	for name, tc := range map[string]struct {
		owner string
		edit  edit
		want  Kind
	}{
		"a Deployment":             {"Deployment", nil, Stateless},
		"a CSI sidecar":            {"Deployment", hostPath("/var/lib/kubelet/plugins/csi", false), Stateless},
		"a path with dots":         {"Deployment", hostPath("/var/lib/kubelet/plugins/../../shop", false), Pinned},
		"a ReplicaSet":             {"ReplicaSet", nil, Stateless},
		"a StatefulSet":            {"StatefulSet", nil, Exclusive},
		"a Job":                    {"Job", nil, Exclusive},
		"a DaemonSet":              {"DaemonSet", annotate("stateless"), Pinned},
		"a static pod":             {"Node", annotate("stateless"), Pinned},
		"a bare pod":               {"", func(_ *Cluster, p *core.Pod) { p.OwnerReferences = nil }, Pinned},
		"an operator's pod":        {"Cluster", nil, Pinned},
		"one with an annotation":   {"Cluster", annotate("exclusive"), Exclusive},
		"an annotation in capital": {"StatefulSet", annotate("Stateless"), Stateless},
		"a misspelled annotation":  {"Deployment", annotate("exlusive"), Pinned},
		"local-path":               {"StatefulSet", volumeOn("node1"), Pinned},
		"a replicated volume":      {"Deployment", volumeOn("node1", "node2"), Exclusive},
		"a shared volume":          {"Deployment", shared, Stateless},
		"a writable hostPath":      {"Deployment", hostPath("/srv", false), Pinned},
		"a read-only hostPath":     {"Deployment", hostPath("/srv", true), Stateless},
		"the time zone":            {"Deployment", hostPath("/etc/localtime", false), Stateless},
		"any taint is tolerated":   {"Deployment", tolerate(core.Toleration{Operator: core.TolerationOpExists}), Pinned},
		"the default toleration": {"Deployment", tolerate(core.Toleration{
			Key: core.TaintNodeUnreachable, Effect: core.TaintEffectNoExecute, TolerationSeconds: new(int64(300))}), Stateless},
		"a hostPath behind a claim": {"Deployment", func(c *Cluster, p *core.Pod) {
			c.mount(p, core.ReadWriteMany).HostPath = &core.HostPathVolumeSource{}
		}, Pinned},
		"a Deployment that is gone": {"Deployment", func(c *Cluster, p *core.Pod) {
			c.Deployments, p.OwnerReferences[0].Kind = nil, "Deployment"
		}, Stateless},
		"an unknown claim": {"Deployment", func(c *Cluster, p *core.Pod) {
			c.mount(p, core.ReadWriteMany)
			c.Claims = nil
		}, Exclusive},
		"Recreate": {"Deployment", func(c *Cluster, _ *core.Pod) {
			c.Deployments[0].Spec.Strategy.Type = apps.RecreateDeploymentStrategyType
		}, Exclusive},
		"a node selector": {"Deployment", func(_ *Cluster, p *core.Pod) {
			p.Spec.NodeSelector = map[string]string{core.LabelHostname: "node1"}
		}, Pinned},
		"a node name": {"Deployment", func(c *Cluster, _ *core.Pod) {
			c.Deployments[0].Spec.Template.Spec.NodeName = "node1"
		}, Pinned},
	} {
		c := newCluster()
		p := c.add(tc.owner, "app", "node1")
		if tc.edit != nil {
			tc.edit(c, p)
		}
		if kind, why := c.Classify(p); kind != tc.want || kind != Stateless && why == "" {
			t.Errorf("%s: %s (%s), want %s", name, kind, why, tc.want)
		}
	}
}
