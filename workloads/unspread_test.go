package workloads

import (
	"fmt"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/yaml"

	"kineshim/workloads/rules"
)

// crowded is a Deployment with two ready replicas on node1.
type crowded struct {
	rules.Cluster
	silent string
}

func newCrowded() *crowded {
	c := &crowded{}
	for _, name := range []string{"node1", "node2"} {
		n := core.Node{Name: name, Labels: map[string]string{core.LabelHostname: name},
			Annotations: map[string]string{rules.ServerAnnotation: name}}
		n.Status.Conditions = []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}
		c.Nodes = append(c.Nodes, n)
	}

	d := apps.Deployment{Namespace: "shop", Name: "web"}
	d.Spec.Replicas = new(int32(2))
	d.Spec.Selector = &metav1.LabelSelector{
		MatchLabels:      map[string]string{"app.kubernetes.io/name": "no", "version": "1.10"},
		MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "tier", Operator: "In", Values: []string{"a", "true"}}},
	}
	c.Deployments = []apps.Deployment{d}

	for i := range 2 {
		p := core.Pod{Namespace: "shop", Name: fmt.Sprint("web-", i), Annotations: map[string]string{},
			Labels: map[string]string{
				"app.kubernetes.io/name": "no", "version": "1.10", "tier": "true", apps.DefaultDeploymentUniqueLabelKey: "5d8f",
			},
			OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web-5d8f", Controller: new(true)}}}
		p.Spec.NodeName = "node1"
		p.Status.Conditions = []core.PodCondition{{Type: core.PodReady, Status: core.ConditionTrue}}
		c.Pods = append(c.Pods, p)
	}
	return c
}

// merge adds YAML to the template and its pods. It refuses what Kubernetes' types lack.
func (c *crowded) merge(t *testing.T, text string) {
	t.Helper()
	for _, spec := range []*core.PodSpec{&c.Deployments[0].Spec.Template.Spec, &c.Pods[0].Spec, &c.Pods[1].Spec} {
		if err := yaml.UnmarshalStrict([]byte(text), spec); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
}

func (c *crowded) annotateKind(kind rules.Kind) {
	for i := range c.Pods {
		c.Pods[i].Annotations[rules.KindAnnotation] = string(kind)
	}
}

func (c *crowded) becomeStatefulSet() {
	d := c.Deployments[0]
	c.Deployments = nil
	c.StatefulSets = []apps.StatefulSet{{ObjectMeta: d.ObjectMeta,
		Spec: apps.StatefulSetSpec{Replicas: d.Spec.Replicas, Selector: d.Spec.Selector}}}
	for i := range c.Pods {
		c.Pods[i].OwnerReferences[0].Kind, c.Pods[i].OwnerReferences[0].Name = "StatefulSet", "web"
	}
}

// remark uses a copy, because a snapshot must not change after its use.
func (c *crowded) remark() []string {
	snapshot := c.Cluster
	m := &Manager{cfg: Config{Self: "node1", Other: "node2"}}
	var s standpoint
	s.survey = m.surveyOf(&snapshot, c.silent)

	why := s.row(s.survey.applications[0]).Why
	for i, line := range why {
		if strings.Contains(line, "replicas are on") {
			return why[i:]
		}
	}
	return nil
}

func TestUnspread_PrintedConstraintEndsTheRemarkAndSpreads(t *testing.T) {
	c := newCrowded()
	c.Nodes[1].Annotations[rules.ReturnedAnnotation] = time.Now().Add(-time.Minute).Format(time.RFC3339)
	moves := func() int {
		snapshot := c.Cluster
		all, _ := snapshot.Spread(&snapshot.Nodes[1], time.Now())
		return len(all)
	}

	remark := c.remark()
	if len(remark) != 2 || !strings.Contains(remark[0], "all 2 replicas are on node1") || moves() != 0 {
		t.Fatalf("the remark is %q, and %d pods move; want the count, a constraint, and no move", remark, moves())
	}
	t.Log(remark)

	c.merge(t, remark[1])
	got := c.Pods[0].Spec.TopologySpreadConstraints[0]
	if got.LabelSelector.String() != c.Deployments[0].Spec.Selector.String() || got.MaxSkew != 1 {
		t.Errorf("the constraint is %v; want the Deployment's selector", &got)
	}
	if c.remark() != nil || moves() != 1 {
		t.Errorf("with the constraint, the remark is %q, and %d pods move; want none, and 1", c.remark(), moves())
	}
}

func TestUnspread_OnlyWhereTheConstraintHelps(t *testing.T) {
	const (
		claim = `volumes: [{name: a, persistentVolumeClaim: {claimName: data}}]`
		term  = `{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {tier: "true"}}}`
	)
	with := func(text string) func(*crowded) { return func(c *crowded) { c.merge(t, text) } }

	shown := map[string]func(*crowded){
		"an empty affinity": with(`affinity: {podAffinity: {}, podAntiAffinity: {}}`),
		"a wish for zones":  with(`topologySpreadConstraints: [{topologyKey: zone, whenUnsatisfiable: ScheduleAnyway}]`),
		"a shared claim": func(c *crowded) {
			c.merge(t, claim)
			c.Claims = []core.PersistentVolumeClaim{{Namespace: "shop", Name: "data"}}
			c.Claims[0].Spec.AccessModes = []core.PersistentVolumeAccessMode{core.ReadWriteMany}
		},
		"a stateless StatefulSet": func(c *crowded) { c.becomeStatefulSet(); c.annotateKind(rules.Stateless) },
	}
	quiet := map[string]func(*crowded){
		"spread":                   func(c *crowded) { c.Pods[1].Spec.NodeName = "node2" },
		"one replica":              func(c *crowded) { c.Pods, *c.Deployments[0].Spec.Replicas = c.Pods[:1], 1 },
		"one isn't ready":          func(c *crowded) { c.Pods[1].Status.Conditions = nil },
		"scaling up":               func(c *crowded) { *c.Deployments[0].Spec.Replicas = 3 },
		"pinned":                   func(c *crowded) { c.annotateKind(rules.Pinned) },
		"exclusive":                (*crowded).becomeStatefulSet,
		"a node selector":          with(`nodeSelector: {kubernetes.io/hostname: node1}`),
		"ReadWriteOnce":            with(claim),
		"stateless, ReadWriteOnce": func(c *crowded) { c.merge(t, claim); c.annotateKind(rules.Stateless) },
		"affinity": with(`affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [` +
			term + `]}}`),
		"anti-affinity": with(`affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [
      {weight: 1, podAffinityTerm: ` + term + `}]}}`),
		"only the template is changed": func(c *crowded) {
			c.Deployments[0].Spec.Template.Spec.TopologySpreadConstraints = []core.TopologySpreadConstraint{
				{TopologyKey: core.LabelHostname},
			}
		},
		"no memory": func(c *crowded) {
			requests := core.ResourceList{core.ResourceMemory: resource.MustParse("1Gi")}
			c.Pods[0].Spec.Containers = []core.Container{{Resources: core.ResourceRequirements{Requests: requests}}}
		},
		"one server":        func(c *crowded) { c.Nodes = c.Nodes[:1] },
		"only an agent":     func(c *crowded) { c.Nodes[1].Annotations = nil },
		"a taint":           func(c *crowded) { c.Nodes[1].Spec.Taints = []core.Taint{{Key: "a", Effect: "NoSchedule"}} },
		"node2 is down":     func(c *crowded) { c.Nodes[1].Status.Conditions = nil },
		"node2 is silent":   func(c *crowded) { c.silent = "node2" },
		"node2 is cordoned": func(c *crowded) { c.Nodes[1].Spec.Unschedulable = true },
		"node2 shuts down":  func(c *crowded) { c.Nodes[1].Annotations[rules.ShutdownAnnotation] = "now" },
		"node1 is cordoned": func(c *crowded) { c.Nodes[0].Spec.Unschedulable = true },
		"a new generation":  func(c *crowded) { c.Deployments[0].Generation++ },
		"old replicas":      func(c *crowded) { c.Deployments[0].Status.Replicas = 2 },
		"a paused rollout":  func(c *crowded) { c.Deployments[0].Spec.Paused = true },
		"two revisions": func(c *crowded) {
			c.Pods[1].Labels[apps.DefaultDeploymentUniqueLabelKey], c.Pods[1].OwnerReferences[0].Name = "a", "web-a"
		},
	}

	for want, cases := range map[bool]map[string]func(*crowded){true: shown, false: quiet} {
		for name, change := range cases {
			c := newCrowded()
			change(c)
			if remark := c.remark(); (remark != nil) != want {
				t.Errorf("%s: the remark is %q; want one: %t", name, remark, want)
			}
		}
	}
}
