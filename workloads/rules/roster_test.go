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

func TestRoster_HasOnlyWhatIsReadyAndStartsAgain(t *testing.T) {
	c := newCluster()
	c.add("DaemonSet", "camera", "node2", "node1")
	c.add("Deployment", "web", "node2", "node2", "node1")
	c.add("Deployment", "elsewhere", "node1")
	c.add("Job", "report", "node2")
	c.add("Workflow", "step", "node2").Spec.RestartPolicy = core.RestartPolicyNever
	c.add("Node", "static", "node2")
	c.add("Pod", "bare", "node2").OwnerReferences = nil
	unready(c.add("Deployment", "broken", "node2", "node1"))
	terminating(c.add("StatefulSet", "leaving", "node2"))

	want := []RosterEntry{
		{Kind: "DaemonSet", Namespace: "shop", Name: "camera", Here: 1, Ready: 2, Wanted: 2},
		{Kind: "Deployment", Namespace: "shop", Name: "web", Here: 2, Ready: 3, Wanted: 3},
	}
	if got := c.Roster(&c.Nodes[1]).Entries; !slices.Equal(got, want) {
		t.Errorf("Roster() = %v, want %v", got, want)
	}
}

func TestAbsences(t *testing.T) {
	const none, somePod, ownPod = "[] []", "[a pod of %s shop/app] []", "[pod app-0 of %s shop/app] []"
	runs := func(p *core.Pod, id string) { p.Status.ContainerStatuses = []core.ContainerStatus{{ContainerID: id}} }
	moves := func(c *Cluster, p *core.Pod) { p.Spec.NodeName = "node1" }
	vanishes := func(c *Cluster, _ *core.Pod) { c.Pods = c.Pods[1:] }

	for _, test := range []struct {
		name, kind, want string
		// change makes the state after the reboot. The pod was on node2, and has started again.
		change func(*Cluster, *core.Pod)
	}{
		{"back", "DaemonSet", none, func(*Cluster, *core.Pod) {}},
		{"unready", "DaemonSet", ownPod, func(_ *Cluster, p *core.Pod) { unready(p) }},
		{"status from before the boot", "DaemonSet", ownPod, func(_ *Cluster, p *core.Pod) { runs(p, "old") }},
		{"not created again", "DaemonSet", somePod, vanishes},
		{"not created again", "StatefulSet", somePod, vanishes},
		{"deleted", "DaemonSet", none, func(c *Cluster, _ *core.Pod) { c.Pods = nil }},
		{"being deleted", "Deployment", none, func(c *Cluster, p *core.Pod) {
			unready(p)
			c.Deployments = nil
		}},
		{"scaled down", "StatefulSet", none, func(c *Cluster, p *core.Pod) {
			terminating(p)
			c.StatefulSets[0].Spec.Replicas = new(int32(1))
		}},
		{"scaled down by its operator", "Cluster", none, vanishes},
		{"ended by the shutdown", "Cluster", somePod, func(_ *Cluster, p *core.Pod) {
			runs(p, "old")
			p.Status.Phase = core.PodFailed
		}},
		{"only the other replica has failed", "Cluster", none, func(c *Cluster, _ *core.Pod) { unready(&c.Pods[1]) }},
		{"moved", "Deployment", none, moves},
		{"moved and unready", "Deployment", ownPod, func(c *Cluster, p *core.Pod) {
			moves(c, p)
			unready(p)
		}},
		{"moved to a node that has failed", "Deployment", ownPod, func(c *Cluster, p *core.Pod) {
			moves(c, p)
			c.Nodes[0].Status.Conditions = nil
		}},
		{"unscheduled, and a new replica is ready", "StatefulSet", ownPod, func(c *Cluster, p *core.Pod) {
			c.add("StatefulSet", "app", "node1")
			c.StatefulSets = c.StatefulSets[:1]
			c.mountLocal(p, "node2")
			unready(p)
			p.Spec.NodeName = ""
		}},
		{"recovered on the other server", "StatefulSet", none, func(c *Cluster, p *core.Pod) {
			c.mountLocal(p, "node1")
			moves(c, p)
		}},
		{"about to move back", "Deployment", "[] [%s shop/app]", func(c *Cluster, p *core.Pod) {
			moves(c, p)
			p.Spec.TopologySpreadConstraints = []core.TopologySpreadConstraint{
				{TopologyKey: core.LabelHostname, LabelSelector: new(metav1.LabelSelector)}}
		}},
	} {
		c := newCluster()
		c.Nodes[1].Annotations[ReturnedAnnotation] = ago(time.Second)
		p := c.add(test.kind, "app", "node2", "node1")
		runs(p, "old")
		roster := c.Roster(&c.Nodes[1])

		c.index = nil
		runs(p, "new")
		test.change(c, p)

		absent := c.Absences(roster, &c.Nodes[1])
		want := strings.ReplaceAll(test.want, "%s", test.kind)
		if got := fmt.Sprint(absent.Missing, absent.Away); got != want {
			t.Errorf("%s, %s: Absences() = %s, want %s", test.kind, test.name, got, want)
		}
	}
}
