package rules

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const tillEntry = "Deployment shop/till"

func unreadyFor(p *core.Pod, d time.Duration) *core.Pod {
	p.Status.Conditions = []core.PodCondition{
		{Type: core.PodReady, Status: core.ConditionFalse, LastTransitionTime: metav1.NewTime(now.Add(-d))},
	}
	return p
}

func waitsWith(p *core.Pod, reason string) {
	p.Status.ContainerStatuses = []core.ContainerStatus{
		{State: core.ContainerState{Waiting: &core.ContainerStateWaiting{Reason: reason}}},
	}
}

func (c *Cluster) listAsBroken(entry string, nodes ...int) {
	for _, i := range nodes {
		c.Nodes[i].Annotations[BrokenAnnotation] = entry
	}
}

func TestBrokenUpdates_ListOnlyProblemsOfTheirOwn(t *testing.T) {
	both, first, second := []string{"node1", "node2"}, []string{"node1"}, []string{"node2"}
	broken := func(c *Cluster) *core.Pod { return unreadyFor(c.add("Deployment", "till", "node2"), time.Hour) }
	cordon := func(c *Cluster) { c.Nodes[1].Spec.Unschedulable = true }

	for name, tc := range map[string]struct {
		build     func(*Cluster)
		silent    string
		explained []Workload
		listedOn  []string
	}{
		"ready":            {build: func(c *Cluster) { c.add("Deployment", "till", "node2") }},
		"unready for long": {build: func(c *Cluster) { broken(c) }, listedOn: both},
		"restarting":       {build: func(c *Cluster) { unreadyFor(broken(c), 59*time.Second) }},
		"a new pod":        {build: func(c *Cluster) { broken(c).CreationTimestamp = metav1.NewTime(now) }},
		"pulling":          {build: func(c *Cluster) { waitsWith(unreadyFor(broken(c), 0), "ContainerCreating") }},
		"a crash loop": {build: func(c *Cluster) { waitsWith(unreadyFor(broken(c), 0), "CrashLoopBackOff") },
			listedOn: both},
		"one of two": {build: func(c *Cluster) { unready(c.add("Deployment", "till", "node2", "node1")) }},
		"a job":      {build: func(c *Cluster) { unready(c.add("Job", "till", "node2")) }},
		"explained":  {build: func(c *Cluster) { broken(c) }, explained: []Workload{{"Deployment", "shop", "till"}}},

		"silent":   {build: func(c *Cluster) { broken(c) }, silent: "node2", listedOn: first},
		"cordoned": {build: func(c *Cluster) { broken(c); cordon(c) }, listedOn: first},
		"shutting down": {build: func(c *Cluster) { broken(c); c.Nodes[1].Annotations[ShutdownAnnotation] = ago(0) },
			listedOn: first},

		"replaced": {build: func(c *Cluster) { unreadyFor(broken(c), 0); c.listAsBroken(tillEntry, 0, 1) },
			listedOn: both},
		"deleted": {build: func(c *Cluster) { c.listAsBroken(tillEntry, 0, 1) }},
		"repaired": {build: func(c *Cluster) {
			c.add("Deployment", "till", "node1")
			c.listAsBroken(tillEntry, 0, 1)
		}},
		"repaired during its maintenance": {build: func(c *Cluster) {
			c.add("Deployment", "till", "node2")
			c.listAsBroken(tillEntry, 0, 1)
			cordon(c)
		}},
		"ready elsewhere after the loss": {build: func(c *Cluster) {
			c.add("Deployment", "till", "node1")
			c.listAsBroken(tillEntry, 0, 1)
		}, silent: "node2", listedOn: second},
	} {
		c := newCluster()
		tc.build(c)
		for _, u := range c.BrokenUpdates(tc.explained, tc.silent, now) {
			c.Server(u.Node).Annotations[BrokenAnnotation] = u.To
		}

		listedOn := c.machines(func(n *core.Node) bool { return n.Annotations[BrokenAnnotation] != "" })
		if !slices.Equal(listedOn, tc.listedOn) {
			t.Errorf("%s: it is listed on %v, want %v", name, listedOn, tc.listedOn)
		}
		if again := c.BrokenUpdates(tc.explained, tc.silent, now); len(again) > 0 {
			t.Errorf("%s: the next pass changes %v", name, again)
		}
	}
}

func TestBrokenUpdates_LimitTheAnnotation(t *testing.T) {
	c := newCluster()
	for i := range 2 * maxBroken {
		unready(c.add("Deployment", fmt.Sprint("app", i), "node1"))
	}

	if got := len(strings.Split(c.BrokenUpdates(nil, "", now)[0].To, ",")); got != maxBroken {
		t.Errorf("the list has %d entries, want %d", got, maxBroken)
	}
}

func TestWithoutBroken_DoubtKeepsTheOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		change  func(*Cluster)
		earlier Outage
		down    bool
	}{
		"listed":             {change: func(*Cluster) {}},
		"listed only there":  {change: func(c *Cluster) { c.listAsBroken("", 0) }},
		"no list":            {change: func(c *Cluster) { c.listAsBroken("", 1) }, down: true},
		"another kind":       {change: func(c *Cluster) { c.listAsBroken("StatefulSet shop/till", 1) }, down: true},
		"a longer name":      {change: func(c *Cluster) { c.listAsBroken(tillEntry+"2", 1) }, down: true},
		"in an older outage": {func(*Cluster) {}, Outage{Unrecovered: []Workload{{"Deployment", "shop", "till"}}}, true},
		"the other server is out too": {change: func(c *Cluster) {
			c.listAsBroken("", 0)
			c.Nodes[0].Spec.Unschedulable = true
		}, down: true},
		"marked as not ready by Kubernetes": {change: func(c *Cluster) {
			ready := core.PodCondition{Type: core.ContainersReady, Status: core.ConditionTrue}
			c.Pods[0].Status.Conditions = append(c.Pods[0].Status.Conditions, ready)
		}, down: true},
	} {
		c := newCluster()
		unreadyFor(c.add("Deployment", "till", "node2"), time.Hour)
		c.listAsBroken(tillEntry, 0, 1)
		tc.change(c)

		o := c.WithoutBroken(c.Outage("node2", now), tc.earlier, "node2", now)
		if down := len(o.All()) > 0; down != tc.down {
			t.Errorf("%s: the outage has %v; want down = %v", name, o.All(), tc.down)
		}
	}
}
