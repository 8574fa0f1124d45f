package rules

import (
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func setReady(n *core.Node, status core.ConditionStatus, since time.Duration) {
	n.Status.Conditions[0].Status, n.Status.Conditions[0].LastTransitionTime = status, metav1.NewTime(now.Add(-since))
}

func TestMustRelieve(t *testing.T) {
	for name, tc := range map[string]struct {
		other            core.ConditionStatus
		since, readyFor  time.Duration
		cordoned, wanted bool
	}{
		"both work":                  {core.ConditionTrue, time.Hour, time.Hour, false, false},
		"k3s is stopped":             {core.ConditionUnknown, 0, time.Minute, false, true},
		"its kubelet is starting":    {core.ConditionFalse, 10 * time.Second, time.Hour, false, false},
		"its runtime is broken":      {core.ConditionFalse, time.Minute, time.Hour, false, true},
		"this one has just returned": {core.ConditionUnknown, time.Hour, 59 * time.Second, false, false},
		"this one is in maintenance": {core.ConditionUnknown, time.Hour, time.Hour, true, false},
	} {
		c := newCluster()
		own, other := &c.Nodes[0], &c.Nodes[1]
		setReady(own, core.ConditionTrue, tc.readyFor)
		setReady(other, tc.other, tc.since)
		if own.Spec.Unschedulable = tc.cordoned; MustRelieve(own, other, now) != tc.wanted ||
			MustRelieve(other, own, now) || MustRelieve(nil, other, now) || MustRelieve(own, nil, now) {
			t.Errorf("%s: want %v, and only for this server", name, tc.wanted)
		}
	}
}

func TestMayTakeOver_OnceInTenMinutes(t *testing.T) {
	for age, want := range map[time.Duration]bool{
		9 * time.Minute: false, 10 * time.Minute: true, -time.Minute: false, -24 * time.Hour: true,
	} {
		c := newCluster()
		if c.Nodes[1].Annotations[TookOverAnnotation] = ago(age); c.MayTakeOver(now) != want {
			t.Errorf("%v after the last one: want %v", age, want)
		}
	}
}

func TestVacate_MovesStatelessPodsThatFit(t *testing.T) {
	c := newCluster()
	c.Nodes[0].Spec.Taints = []core.Taint{Unreachable}
	for _, name := range []string{"fits", "too-large"} {
		c.add("Deployment", name, "node1").Spec.Containers[0].Resources.Requests =
			core.ResourceList{core.ResourceMemory: resource.MustParse("600Mi")}
	}
	c.add("Deployment", "new-image", "node1").Spec.Containers[0].Image = "till:2"
	c.add("Deployment", "tolerant", "node1").Spec.Tolerations =
		[]core.Toleration{{Operator: core.TolerationOpExists, Effect: core.TaintEffectNoSchedule}}
	terminating(c.add("Deployment", "evicted", "node1"))
	c.add("StatefulSet", "db", "node1")
	c.add("StatefulSet", "cache", "node1").Annotations[KindAnnotation] = "stateless"
	c.add("DaemonSet", "dns", "node1")
	if got := describe(c.Vacate(&c.Nodes[0])); got != "[fits-0 new-image-0]" {
		t.Error(got)
	}
}
