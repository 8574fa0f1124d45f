package rules

import (
	"fmt"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

var now = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func ago(d time.Duration) string { return now.Add(-d).Format(time.RFC3339) }

// newCluster has two ready nodes with 1 GiB each.
func newCluster() *Cluster {
	c := &Cluster{Pods: make([]core.Pod, 0, 16)} // so that pointers to pods stay valid
	for i := 1; i <= 2; i++ {
		name := fmt.Sprint("node", i)
		c.Nodes = append(c.Nodes, core.Node{
			Name: name, Labels: map[string]string{core.LabelHostname: name},
			Annotations: map[string]string{ServerAnnotation: name, HostnameAnnotation: fmt.Sprint("host", i)},
			Status: core.NodeStatus{
				Conditions:  []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}},
				Addresses:   []core.NodeAddress{{Type: core.NodeInternalIP, Address: fmt.Sprint("10.0.0.", i)}},
				Allocatable: core.ResourceList{core.ResourceMemory: resource.MustParse("1Gi")},
				Images:      []core.ContainerImage{{Names: []string{"docker.io/library/nginx:latest"}}},
			},
		})
	}
	return c
}

// add creates a workload with a ready pod NAME-N on each node, and returns the first pod.
func (c *Cluster) add(kind, name string, nodes ...string) *core.Pod {
	owner := metav1.OwnerReference{Kind: kind, Name: name, Controller: new(true)}
	meta, replicas := metav1.ObjectMeta{Namespace: "shop", Name: name}, new(int32(len(nodes)))
	switch kind {
	case "Deployment":
		owner.Kind, owner.Name = "ReplicaSet", name+"-5d8f"
		c.Deployments = append(c.Deployments, apps.Deployment{ObjectMeta: meta,
			Spec: apps.DeploymentSpec{Replicas: replicas}})
	case "StatefulSet":
		c.StatefulSets = append(c.StatefulSets, apps.StatefulSet{ObjectMeta: meta,
			Spec: apps.StatefulSetSpec{Replicas: replicas}})
	}
	for i, node := range nodes {
		pod := fmt.Sprint(name, "-", i)
		c.Pods = append(c.Pods, core.Pod{
			Namespace: "shop", Name: pod, UID: types.UID(pod), CreationTimestamp: metav1.NewTime(now.Add(-time.Hour)),
			Labels:      map[string]string{"app": name, apps.DefaultDeploymentUniqueLabelKey: "5d8f"},
			Annotations: map[string]string{}, OwnerReferences: []metav1.OwnerReference{owner},
			Spec:   core.PodSpec{NodeName: node, Containers: []core.Container{{Image: "nginx"}}},
			Status: core.PodStatus{Conditions: []core.PodCondition{{Type: core.PodReady, Status: core.ConditionTrue}}},
		})
	}
	return &c.Pods[len(c.Pods)-len(nodes)]
}

// mount gives the pod a bound claim, and returns its volume.
func (c *Cluster) mount(p *core.Pod, mode core.PersistentVolumeAccessMode) *core.PersistentVolumeSpec {
	p.Spec.Volumes = []core.Volume{{
		PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}
	c.Claims = []core.PersistentVolumeClaim{{Namespace: "shop", Name: "data",
		Spec: core.PersistentVolumeClaimSpec{VolumeName: "pv", AccessModes: []core.PersistentVolumeAccessMode{mode}}}}
	c.Volumes = []core.PersistentVolume{{Name: "pv",
		Spec: core.PersistentVolumeSpec{AccessModes: []core.PersistentVolumeAccessMode{mode, core.ReadOnlyMany}}}}
	return &c.Volumes[0].Spec
}

// mountLocal gives the pod a claim with the UID "data", which is a directory on the node.
func (c *Cluster) mountLocal(p *core.Pod, node string) {
	volume := c.mount(p, core.ReadWriteOnce)
	c.Claims[0].UID = "data"
	volume.Local = &core.LocalVolumeSource{Path: "/data"}
	volume.NodeAffinity = &core.VolumeNodeAffinity{Required: &core.NodeSelector{
		NodeSelectorTerms: []core.NodeSelectorTerm{{MatchExpressions: []core.NodeSelectorRequirement{
			{Key: core.LabelHostname, Operator: core.NodeSelectorOpIn, Values: []string{node}},
		}}},
	}}
}

func unready(p *core.Pod)     { p.Status.Conditions = nil }
func terminating(p *core.Pod) { p.DeletionTimestamp = new(metav1.NewTime(now)) }

func names(pods []*core.Pod) (all []string) {
	for _, p := range pods {
		all = append(all, p.Name)
	}
	return all
}

// describe marks covered moves with a plus.
func describe(moves []Move) string {
	var all []string
	for _, m := range moves {
		all = append(all, m.Pod.Name+map[bool]string{true: "+"}[m.Covered])
	}
	return fmt.Sprint(all)
}
