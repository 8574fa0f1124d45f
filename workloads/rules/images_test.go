package rules

import (
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
)

func TestCluster_ImagesFor(t *testing.T) {
	taint := func(key string) func(*Cluster, *core.Pod) {
		return func(c *Cluster, _ *core.Pod) {
			c.Nodes[1].Spec.Taints = []core.Taint{{Key: key, Effect: core.TaintEffectNoSchedule}}
		}
	}
	for name, test := range map[string]struct {
		change func(*Cluster, *core.Pod)
		want   string
	}{
		"cordoned":      {taint(core.TaintNodeUnschedulable), "nginx:latest"},
		"dedicated":     {taint("gpu"), ""},
		"pinned":        {func(_ *Cluster, p *core.Pod) { p.OwnerReferences = nil }, ""},
		"already here":  {func(_ *Cluster, p *core.Pod) { p.Spec.NodeName = "node2" }, ""},
		"on an agent":   {func(c *Cluster, _ *core.Pod) { c.Nodes[0].Annotations = nil }, ""},
		"never started": {func(_ *Cluster, p *core.Pod) { p.Status.Phase = core.PodPending }, ""},
		"init containers and volumes": {func(_ *Cluster, p *core.Pod) {
			p.Spec.InitContainers = []core.Container{{Image: "setup:1@sha256:ab"}, {Image: "docker.io/nginx"}}
			p.Spec.Volumes = []core.Volume{{Image: &core.ImageVolumeSource{Reference: "v:1"}}}
		}, "setup@sha256:ab nginx:latest v:1"},
		"another pod forbids the pull": {func(c *Cluster, _ *core.Pod) {
			c.add("DaemonSet", "local", "node2").Spec.Containers[0].ImagePullPolicy = core.PullNever
		}, "nginx:latest never"},
		"a volume with a backup": {func(c *Cluster, p *core.Pod) { c.mountLocal(p, "node1") }, "nginx:latest"},
		"a volume without one": {func(c *Cluster, p *core.Pod) {
			c.mountLocal(p, "node1")
			c.Claims[0].UID = "recreated"
		}, ""},
		"an excluded volume": {func(c *Cluster, p *core.Pod) {
			c.mountLocal(p, "node1")
			c.Claims[0].Annotations = map[string]string{BackupAnnotation: "false"}
		}, ""},
		"a backup, but no controller": {func(c *Cluster, p *core.Pod) {
			c.mountLocal(p, "node1")
			p.OwnerReferences = nil
		}, ""},
		"a backup, and a pod that is being replaced": {func(c *Cluster, p *core.Pod) {
			c.mountLocal(p, "node1")
			terminating(p)
		}, ""},
		"a backup on a lost server": {func(c *Cluster, p *core.Pod) {
			c.mountLocal(p, "node1")
			terminating(p)
			c.Nodes[0].Status.Conditions = nil
		}, "nginx:latest"},
		"opted in, but already here": {func(c *Cluster, p *core.Pod) {
			c.optIn(p, "node2")
			p.Spec.NodeName = ""
		}, ""},
		"opted in, but finished": {func(c *Cluster, p *core.Pod) {
			c.optIn(p, "node1")
			p.Status.Phase = core.PodSucceeded
		}, ""},
		"opted in, but without a controller": {func(c *Cluster, p *core.Pod) {
			c.optIn(p, "node1")
			p.OwnerReferences = nil
		}, ""},
		"by priority": {func(c *Cluster, _ *core.Pod) {
			dns := c.add("StatefulSet", "dns", "node1")
			dns.Status.Phase = core.PodRunning
			dns.Spec.Priority = new(int32(1))
			dns.Spec.Containers[0].Image = "dns:1"
		}, "dns:1 nginx:latest"},
	} {
		c := newCluster()
		p := c.add("Deployment", "web", "node1")
		p.Status.Phase = core.PodRunning
		test.change(c, p)
		var got []string
		for _, image := range c.ImagesFor(c.Server("node2"), map[string]bool{"data": true}) {
			got = append(got, strings.TrimPrefix(image.Name, "docker.io/library/"))
			if image.NeverPull {
				got = append(got, "never")
			}
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s: got %v, want %s", name, got, test.want)
		}
	}
}

func (c *Cluster) optIn(p *core.Pod, node string) {
	c.mountLocal(p, node)
	c.Claims[0].Annotations = map[string]string{RecoverAnnotation: "15m"}
}

// The obstacle advises a pull, which must end it in any state of the pod and of its server.
func TestCluster_ImagesForEndsTheObstacleToARecovery(t *testing.T) {
	pods := map[string]func(*core.Pod){
		"running":     func(*core.Pod) {},
		"starting":    func(p *core.Pod) { p.Status.Phase = core.PodPending },
		"terminating": terminating,
		"replaced":    func(p *core.Pod) { p.Spec.NodeName, p.Status.Phase = "", core.PodPending },
	}

	for name, change := range pods {
		for variant := range 8 {
			isLost, isExclusive, hasBackup := variant&1 != 0, variant&2 != 0, variant&4 != 0

			c := newCluster()
			from, to := &c.Nodes[0], &c.Nodes[1]
			p := c.add("StatefulSet", "web", "node1")
			p.Status.Phase, p.Spec.Containers[0].Image = core.PodRunning, "web:2"
			c.optIn(p, "node1")
			change(p)
			if isLost {
				from.Status.Conditions = nil
			}
			if isExclusive {
				p.Annotations[KindAnnotation] = string(Exclusive)
			}

			claims := []string{"shop/" + c.Claims[0].Name}
			before := c.Recovery(claims, from, to).Obstacle
			for _, image := range c.ImagesFor(to, map[string]bool{"data": hasBackup}) {
				to.Status.Images = append(to.Status.Images, core.ContainerImage{Names: []string{image.Name}})
			}

			if after := c.Recovery(claims, from, to).Obstacle; !strings.Contains(before, "images pull") || after != "" {
				t.Errorf("%s, variant %d: the obstacle is %q, and after the pull %q", name, variant, before, after)
			}
		}
	}
}
