package recovery

import (
	"fmt"
	"slices"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/volumes"
	"kineshim/workloads/rules"
)

// owners returns the pods that say which application the claims belong to, on whichever node, and
// also while they terminate.
//
// A pod that is yet to be replaced has a stand-in. Otherwise, a recovery that began in that gap
// would roll back the other pods' claims alone.
func owners(c *rules.Cluster, claims []volumes.Volume) []core.Pod {
	pods := slices.DeleteFunc(slices.Clone(c.Pods), volumes.Finished)

	mounted := slices.Concat(volumes.SharedByPods(pods)...)
	inUse := map[string]bool{}
	for _, v := range claims {
		inUse[v.Ref()] = slices.Contains(mounted, v.Ref())
	}

	for _, standIn := range standIns(c) {
		if !slices.ContainsFunc(volumes.ClaimsOf(standIn), func(ref string) bool { return inUse[ref] }) {
			pods = append(pods, standIn)
		}
	}
	return pods
}

// maxReplicas limits the work for a StatefulSet that asks for far more pods than two servers can
// run.
const maxReplicas = 250

// standIns returns the pods that Deployments and StatefulSets ask for, and the evicted ones.
func standIns(c *rules.Cluster) (pods []core.Pod) {
	for _, d := range c.Deployments {
		if wantedPods(d.ObjectMeta, d.Spec.Replicas) > 0 {
			pods = append(pods, podFrom(d.Namespace, d.Spec.Template))
		}
	}

	for _, set := range c.StatefulSets {
		for i := range min(wantedPods(set.ObjectMeta, set.Spec.Replicas), maxReplicas) {
			pods = append(pods, replicaOf(set, i))
		}
	}

	for _, pod := range c.Pods {
		controller := metav1.GetControllerOf(&pod)
		willBeReplaced := controller != nil && controller.Kind != "Job"
		if volumes.Finished(pod) && willBeReplaced {
			pods = append(pods, pod)
		}
	}
	return pods
}

func wantedPods(workload metav1.ObjectMeta, replicas *int32) int {
	switch {
	case workload.DeletionTimestamp != nil:
		return 0
	case replicas == nil:
		return 1
	}
	return int(*replicas)
}

func podFrom(namespace string, template core.PodTemplateSpec) core.Pod {
	return core.Pod{
		Namespace: namespace, Labels: template.Labels,
		Spec: core.PodSpec{Volumes: slices.Clone(template.Spec.Volumes)},
	}
}

// replicaOf names the claims as Kubernetes does: TEMPLATE-SET-ORDINAL.
func replicaOf(set apps.StatefulSet, index int) core.Pod {
	ordinal := index
	if set.Spec.Ordinals != nil {
		ordinal += int(set.Spec.Ordinals.Start)
	}

	pod := podFrom(set.Namespace, set.Spec.Template)
	for _, template := range set.Spec.VolumeClaimTemplates {
		name := fmt.Sprintf("%s-%s-%d", template.Name, set.Name, ordinal)
		source := core.VolumeSource{PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: name}}
		pod.Spec.Volumes = append(pod.Spec.Volumes, core.Volume{VolumeSource: source})
	}
	return pod
}
