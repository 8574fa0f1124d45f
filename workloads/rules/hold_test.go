package rules

import (
	"maps"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
)

func limited(key string, seconds int64) core.Toleration {
	return core.Toleration{
		Key: key, Operator: core.TolerationOpExists, Effect: core.TaintEffectNoExecute, TolerationSeconds: &seconds,
	}
}

func TestMustWait_OnlyPodsThatWriteFiles(t *testing.T) {
	claim := func(name string, readOnly bool) core.VolumeSource {
		return core.VolumeSource{
			PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: name, ReadOnly: readOnly}}
	}
	hostPath := func(path string) core.VolumeSource {
		return core.VolumeSource{HostPath: &core.HostPathVolumeSource{Path: path}}
	}
	nfs := core.VolumeSource{NFS: &core.NFSVolumeSource{}}
	scratch := core.VolumeSource{EmptyDir: new(core.EmptyDirVolumeSource)}
	iscsi := func(readOnly bool) core.VolumeSource {
		return core.VolumeSource{ISCSI: &core.ISCSIVolumeSource{ReadOnly: readOnly}}
	}

	for name, tc := range map[string]struct {
		kind, annotation string
		volume           core.VolumeSource
		readOnlyMount    bool
		want             bool
	}{
		"ReadWriteOnce":             {kind: "Deployment", volume: claim("other", false), want: true},
		"read-only claim":           {kind: "Deployment", volume: claim("other", true)},
		"read-only mount":           {kind: "Deployment", volume: claim("other", false), readOnlyMount: true},
		"stateless, shared claim":   {kind: "Deployment", volume: claim("data", false)},
		"Recreate, shared claim":    {kind: "Recreate", volume: claim("data", false), want: true},
		"Recreate only":             {kind: "Recreate", volume: scratch},
		"StatefulSet without files": {kind: "StatefulSet", volume: scratch},
		"stateless on NFS":          {kind: "Deployment", volume: nfs},
		"Job on NFS":                {kind: "Job", volume: nfs, want: true},
		"block volume":              {kind: "Deployment", volume: iscsi(false), want: true},
		"read-only block volume":    {kind: "Job", volume: iscsi(true)},
		"hostPath":                  {kind: "Deployment", volume: hostPath("/srv"), want: true},
		"time zone":                 {kind: "Job", volume: hostPath("/etc/localtime")},
		"an operator's pod":         {kind: "Cluster", volume: claim("other", false), want: true},
		"annotated exclusive":       {kind: "Deployment", annotation: "exclusive", volume: scratch, want: true},
		"annotated pinned":          {kind: "Deployment", annotation: "pinned", volume: scratch},
		"annotated stateless":       {kind: "Deployment", annotation: "stateless", volume: hostPath("/srv")},
	} {
		c := newCluster()
		var p *core.Pod
		if tc.kind == "Recreate" {
			p = c.add("Deployment", "app", "node1")
			c.Deployments[0].Spec.Strategy.Type = apps.RecreateDeploymentStrategyType
		} else {
			p = c.add(tc.kind, "app", "node1")
		}
		c.mount(p, core.ReadWriteMany)
		p.Spec.Volumes = []core.Volume{{Name: "v", VolumeSource: tc.volume}}
		p.Spec.Containers[0].VolumeMounts = []core.VolumeMount{{Name: "v", ReadOnly: tc.readOnlyMount}}
		if tc.annotation != "" {
			p.Annotations[KindAnnotation] = tc.annotation
		}

		if got := c.MustWait(p); got != tc.want {
			t.Errorf("%s: MustWait() = %v, want %v", name, got, tc.want)
		}
	}
}

func TestDefaultLimits_OmitsWhatTheOwnerChose(t *testing.T) {
	const notReady, unreachable = core.TaintNodeNotReady, core.TaintNodeUnreachable
	type list = []core.Toleration
	anything := core.Toleration{Operator: core.TolerationOpExists}

	for name, tc := range map[string]struct {
		pod      list
		template *core.PodSpec
		want     Limits
	}{
		"the API server's own default": {
			list{limited(notReady, 60), limited(unreachable, 60)},
			&core.PodSpec{}, Limits{notReady: 60, unreachable: 60}},
		"the template repeats the default": {
			list{limited(unreachable, 300), limited(notReady, 300)},
			&core.PodSpec{Tolerations: list{limited(unreachable, 300)}}, Limits{notReady: 300}},
		"no template":         {list{limited(notReady, 300), limited(unreachable, 20)}, nil, Limits{notReady: 300}},
		"all taints, forever": {list{anything}, nil, nil},
		"all taints, briefly": {list{limited("", 300)}, nil, nil},
	} {
		p := &core.Pod{Spec: core.PodSpec{Tolerations: tc.pod}}
		if got := DefaultLimits(p, tc.template); !maps.Equal(got, tc.want) {
			t.Errorf("%s: DefaultLimits() = %v, want %v", name, got, tc.want)
		}
	}
}

func TestRescue_ProofReleasesOnlyExclusiveHeldPods(t *testing.T) {
	c := newCluster()
	ledger, files := c.add("Deployment", "ledger", "node1"), c.add("Deployment", "files", "node1")
	c.mount(ledger, core.ReadWriteOnce)
	files.Spec.Volumes = []core.Volume{{HostPath: &core.HostPathVolumeSource{Path: "/srv"}}}
	files.Spec.Containers[0].VolumeMounts = []core.VolumeMount{{}}

	for _, p := range []*core.Pod{ledger, files} {
		p.Spec.Tolerations = []core.Toleration{limited(core.TaintNodeUnreachable, 300)}
		p.Annotations[HeldAnnotation] = `{"node.kubernetes.io/unreachable": 300}`
		p.Spec.Tolerations = HeldTolerations(p, HeldLimits(p), true)
		if p.Spec.Tolerations[0].TolerationSeconds != nil {
			t.Fatalf("%s has a limit on a tainted Node", p.Name)
		}
		if ignored := c.ignoredKind(p); len(ignored) > 0 {
			t.Errorf("the hold is reported as a mistake: %q", ignored)
		}
	}

	plan := c.Rescue(Incident{Node: c.Server("node1"), Off: true})
	if got := names(plan.ForceDelete); len(got) != 1 || got[0] != ledger.Name || len(plan.Delete) > 0 {
		t.Errorf("force-deletes %v and deletes %v, want only %s", got, names(plan.Delete), ledger.Name)
	}
}
