package rules

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestOutage_FollowsNodesAndPods(t *testing.T) {
	setReady := func(c *Cluster, status core.ConditionStatus, since time.Duration) {
		c.Nodes[1].Status.Conditions[0].Status = status
		c.Nodes[1].Status.Conditions[0].LastTransitionTime = metav1.NewTime(now.Add(-since))
	}
	lose := func(c *Cluster) { setReady(c, core.ConditionUnknown, time.Minute) }
	db, till := []Workload{{"StatefulSet", "shop", "db"}}, []Workload{{"Deployment", "shop", "till"}}
	fresh := func(p *core.Pod) *core.Pod {
		unready(p)
		p.CreationTimestamp = metav1.NewTime(now)
		return p
	}
	unbind := func(c *Cluster) {
		c.mountLocal(fresh(c.add("StatefulSet", "db", "")), "node2")
		c.Volumes = nil
		c.Claims[0].Status.Phase = core.ClaimLost
	}
	down := []string{"node2"}
	for name, tc := range map[string]struct {
		silent string
		build  func(*Cluster)
		want   Outage
	}{
		"an application's own problem": {"", func(c *Cluster) { unready(c.add("StatefulSet", "db", "node2")) }, Outage{}},
		"silent, but still Ready": {"node2", func(c *Cluster) { c.add("StatefulSet", "db", "node2") },
			Outage{Down: down, Waiting: db}},
		"back without k3s": {"", func(c *Cluster) { lose(c); unready(c.add("StatefulSet", "db", "node2")) },
			Outage{Down: down, Waiting: db}},
		"a replica is left": {"", func(c *Cluster) { lose(c); c.add("Deployment", "till", "node2", "node1") },
			Outage{Down: down}},
		"held off": {"node2", func(c *Cluster) { c.add("Deployment", "till", "node2") }, Outage{Down: down, Waiting: till}},
		"the replacement has nowhere to go": {"", func(c *Cluster) {
			lose(c)
			terminating(c.add("Deployment", "till", "node2", ""))
			unready(&c.Pods[1])
			c.Pods[1].CreationTimestamp = metav1.NewTime(now)
		}, Outage{Down: down, Pending: till}},
		"pending long before": {"", func(c *Cluster) { lose(c); unready(c.add("Deployment", "till", "")) },
			Outage{Down: down}},
		"pinned": {"", func(c *Cluster) {
			lose(c)
			c.add("StatefulSet", "db", "node2").Spec.NodeSelector = map[string]string{core.LabelHostname: "node2"}
		}, Outage{Down: down, Pinned: db}},
		"evicted, with a local volume": {"", func(c *Cluster) {
			lose(c)
			terminating(c.add("Deployment", "till", "node2", ""))
			c.mountLocal(&c.Pods[0], "node2")
			c.mountLocal(fresh(&c.Pods[1]), "node2")
		}, Outage{Down: down, Pinned: till}},
		"force-deleted, with a local volume": {"", func(c *Cluster) {
			lose(c)
			c.mountLocal(fresh(c.add("StatefulSet", "db", "")), "node2")
		}, Outage{Down: down, Pinned: db}},
		"evicted, with a selector": {"", func(c *Cluster) {
			lose(c)
			fresh(c.add("Deployment", "till", "")).Spec.NodeSelector = map[string]string{core.LabelHostname: "node2"}
		}, Outage{Down: down, Pinned: till}},
		"an interrupted restore": {"", func(c *Cluster) { lose(c); unbind(c) }, Outage{Down: down, Pinned: db}},
		"a planned move from a server in maintenance": {"", func(c *Cluster) {
			c.Nodes[1].Spec.Unschedulable = true
			c.Nodes[1].Annotations[CordonedAnnotation] = ForMaintenance
			unbind(c)
		}, Outage{}},
		"installed during the outage": {"", func(c *Cluster) {
			lose(c)
			fresh(c.add("Deployment", "till", "node1"))
			c.Deployments[0].CreationTimestamp = metav1.NewTime(now)
		}, Outage{Down: down}},
		"restarted beside its volume on the healthy server": {"", func(c *Cluster) {
			lose(c)
			c.mountLocal(fresh(c.add("StatefulSet", "db", "node1")), "node1")
		}, Outage{Down: down}},
		"a DaemonSet whose other pod isn't ready": {"", func(c *Cluster) {
			lose(c)
			unready(c.add("DaemonSet", "dns", "node1", "node2"))
		}, Outage{Down: down, Pending: []Workload{{"DaemonSet", "shop", "dns"}}}},
		"a DaemonSet whose other pod is being replaced": {"", func(c *Cluster) {
			lose(c)
			terminating(c.add("DaemonSet", "dns", "node1", "node2"))
		}, Outage{Down: down, Pending: []Workload{{"DaemonSet", "shop", "dns"}}}},
		"a DaemonSet on one server": {"", func(c *Cluster) { lose(c); c.add("DaemonSet", "dns", "node2") },
			Outage{Down: down, Pinned: []Workload{{"DaemonSet", "shop", "dns"}}}},
		"a job": {"", func(c *Cluster) { lose(c); c.add("Job", "report", "node2") }, Outage{Down: down}},
		"just returned": {"", func(c *Cluster) {
			setReady(c, core.ConditionTrue, time.Second)
			unready(c.add("StatefulSet", "db", "node2"))
		}, Outage{Starting: db}},
	} {
		c := newCluster()
		tc.build(c)
		if diff := cmp.Diff(tc.want, c.Outage(tc.silent, now)); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
		if got, want := c.Troubled(tc.silent, now), len(tc.want.Down)+len(tc.want.Starting) > 0; got != want {
			t.Errorf("%s: troubled is %v", name, got)
		}
	}
}
