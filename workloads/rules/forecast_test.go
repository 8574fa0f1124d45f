package rules

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

func TestForecast(t *testing.T) {
	c := newCluster()
	request := func(p *core.Pod, memory string) {
		p.Spec.Containers[0].Resources.Requests = core.ResourceList{core.ResourceMemory: resource.MustParse(memory)}
	}
	request(c.add("Deployment", "resident", "node2"), "300Mi")
	request(c.add("Deployment", "a", "node1", "node1", "node2"), "500Mi")
	request(c.add("StatefulSet", "b", "node1"), "500Mi")
	c.add("Deployment", "c", "node1").Spec.Containers[0].Image = "till:2"
	c.add("DaemonSet", "d", "node1").Spec.Containers[0].Image = "till:2"
	var got []string
	for _, o := range c.Forecast("node1") {
		got = append(got, fmt.Sprint(o.Workload, " ", o.Kind, " ", o.Pods, o.Elsewhere, o.Obstacles))
	}
	if diff := cmp.Diff([]string{
		"Deployment shop/a stateless 2 1 []",
		"StatefulSet shop/b exclusive 1 0 [it requests 500.0 MiB of memory, and node2 would have 224.0 MiB left]",
		"Deployment shop/c stateless 1 0 [node2 lacks the image till:2]",
		"DaemonSet shop/d pinned 1 0 []",
	}, got); diff != "" {
		t.Error(diff)
	}
	c.Nodes[1].Spec.Taints = []core.Taint{{Key: "CriticalAddonsOnly", Effect: core.TaintEffectNoExecute}}
	if o := c.Forecast("node1")[0]; len(o.Obstacles) != 1 {
		t.Errorf("with a taint on the survivor: %+v", o)
	}
}

func TestFullImageName(t *testing.T) {
	for image, want := range map[string]string{
		"nginx":                     "docker.io/library/nginx:latest",
		"docker.io/nginx:1":         "docker.io/library/nginx:1",
		"rancher/coredns:1.12":      "docker.io/rancher/coredns:1.12",
		"nas:5000/till":             "nas:5000/till:latest",
		"localhost/till:2":          "localhost/till:2",
		"quay.io/a/b:1@sha256:0123": "quay.io/a/b@sha256:0123",
	} {
		if got := fullImageName(image); got != want {
			t.Errorf("%s: %s", image, got)
		}
	}
}

func TestForecast_PullAlwaysNeedsTheRegistry(t *testing.T) {
	c := newCluster()
	c.add("Deployment", "app", "node1").Spec.Containers[0].ImagePullPolicy = core.PullAlways
	if obstacles := c.Forecast("node1")[0].Obstacles; len(obstacles) != 1 {
		t.Errorf("the image is on node2, and the obstacles are %q", obstacles)
	}
}
