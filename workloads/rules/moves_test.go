package rules

import (
	"fmt"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestDrain(t *testing.T) {
	for name, tc := range map[string]struct {
		owner   string
		nodes   []string
		last    func(*core.Pod)
		moves   string
		waiting int
	}{
		"one replica on each":            {"Deployment", []string{"node1", "node2"}, nil, "[app-0+]", 0},
		"both here":                      {"Deployment", []string{"node1", "node1"}, nil, "[app-0+]", 0},
		"the replacement is starting":    {"Deployment", []string{"node1", "node2"}, unready, "[]", 1},
		"the other replica is stopping":  {"Deployment", []string{"node1", "node1"}, terminating, "[]", 1},
		"a single replica":               {"StatefulSet", []string{"node1"}, nil, "[app-0]", 0},
		"the kubelet has yet to stop it": {"StatefulSet", []string{"node1"}, terminating, "[]", 1},
		"pinned":                         {"DaemonSet", []string{"node1"}, nil, "[]", 0},
		"all have left":                  {"Deployment", []string{"node2", "node2"}, nil, "[]", 0},
	} {
		c := newCluster()
		if c.add(tc.owner, "app", tc.nodes...); tc.last != nil {
			tc.last(&c.Pods[len(c.Pods)-1])
		}
		if step := c.Drain(&c.Nodes[0], now); describe(step.Moves) != tc.moves || len(step.Waiting) != tc.waiting {
			t.Errorf("%s: %s, waiting for %q", name, describe(step.Moves), step.Waiting)
		}
	}
}

func TestDrain_MovesAnExclusiveDeploymentOnlyWithAnAttachedVolume(t *testing.T) {
	c := newCluster()
	volume := c.mount(c.add("Deployment", "db", "node1"), core.ReadWriteOnce)
	volume.CSI = &core.CSIPersistentVolumeSource{Driver: "driver.example", VolumeHandle: "7"}
	if step := c.Drain(&c.Nodes[0], now); len(step.Moves) > 0 || len(step.Staying) != 1 {
		t.Errorf("not attached: %+v", step)
	}
	const name = "kubernetes.io/csi/driver.example^7"
	c.Nodes[0].Status.VolumesAttached = []core.AttachedVolume{{Name: name}}
	if step := c.Drain(&c.Nodes[0], now); len(step.Moves) != 1 || fmt.Sprint(step.Volumes) != "["+name+"]" {
		t.Errorf("attached: %+v", step)
	}
}

func TestDrain_MovesAPodThatIgnoresTheCordonOnce(t *testing.T) {
	c := newCluster()
	c.add("Deployment", "app", "node1").Spec.Tolerations = []core.Toleration{
		{Operator: core.TolerationOpExists, Effect: core.TaintEffectNoSchedule}}
	first, replacement := c.Drain(&c.Nodes[0], now), c.Drain(&c.Nodes[0], now.Add(-2*time.Hour))
	if len(first.Moves) != 1 || len(replacement.Moves) != 0 || len(replacement.Staying) != 1 {
		t.Errorf("%+v, then %+v", first, replacement)
	}
}

func TestSpread(t *testing.T) {
	both := []string{"node2", "node2"}
	for name, tc := range map[string]struct {
		nodes []string
		back  time.Duration
		each  func(*core.Pod)
		moves string
		done  bool
	}{
		"both on the survivor": {both, time.Minute, nil, "[app-0+]", false},
		"it has just returned": {both, time.Second, nil, "[]", false},
		"already spread":       {[]string{"node1", "node2", "node2"}, time.Minute, nil, "[]", true},
		"a single replica":     {both[:1], time.Minute, nil, "[]", true},
		"not ready":            {both, time.Minute, unready, "[]", false},
		"never ready":          {both, time.Hour, unready, "[]", true},
		"no wish to be spread": {both, time.Minute, func(p *core.Pod) { p.Spec.TopologySpreadConstraints = nil }, "[]", true},
		"exclusive": {both, time.Minute,
			func(p *core.Pod) { p.Annotations[KindAnnotation] = "exclusive" }, "[]", true},
		"scheduled there again": {both, time.Minute,
			func(p *core.Pod) { p.CreationTimestamp = metav1.NewTime(now) }, "[]", true},
	} {
		c := newCluster()
		c.add("Deployment", "app", tc.nodes...)
		for i := range c.Pods {
			c.Pods[i].Spec.TopologySpreadConstraints = []core.TopologySpreadConstraint{{TopologyKey: core.LabelHostname,
				LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "app"}}}}
			if tc.each != nil {
				tc.each(&c.Pods[i])
			}
		}
		c.Nodes[0].Annotations[ReturnedAnnotation] = ago(tc.back)
		if moves, done := c.Spread(&c.Nodes[0], now); describe(moves) != tc.moves || done != tc.done {
			t.Errorf("%s: %s, done: %v", name, describe(moves), done)
		}
	}
}

func TestSpread_OutlastsARollout(t *testing.T) {
	c := newCluster()
	c.add("Deployment", "app", "node1", "node2", "node2")
	c.Deployments[0].Spec.Replicas = new(int32(2))
	for i := range c.Pods {
		c.Pods[i].Spec.TopologySpreadConstraints = []core.TopologySpreadConstraint{
			{TopologyKey: core.LabelHostname, LabelSelector: &metav1.LabelSelector{}}}
	}
	c.Nodes[0].Annotations[ReturnedAnnotation] = ago(time.Minute)

	if moves, done := c.Spread(&c.Nodes[0], now); len(moves) > 0 || done {
		t.Errorf("Spread() = %s, %v; want [], false", describe(moves), done)
	}
}

func TestSpread_WaitsForThePreviousReplacement(t *testing.T) {
	for age, want := range map[time.Duration]string{time.Second: "[]", startsWithin: "[next-0+]"} {
		c := newCluster()
		c.add("Deployment", "next", "node2", "node2")
		replacement := c.add("Deployment", "previous", "node1", "node2")
		replacement.CreationTimestamp = metav1.NewTime(now.Add(-age))
		unready(replacement)
		for i := range c.Pods {
			c.Pods[i].Spec.TopologySpreadConstraints = []core.TopologySpreadConstraint{
				{TopologyKey: core.LabelHostname, LabelSelector: &metav1.LabelSelector{}}}
		}
		c.Nodes[0].Annotations[ReturnedAnnotation] = ago(2 * time.Minute)
		if moves, done := c.Spread(&c.Nodes[0], now); describe(moves) != want || done {
			t.Errorf("after %v: %s, done: %v", age, describe(moves), done)
		}
	}
}
