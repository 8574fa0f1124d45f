package addons

import (
	"context"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/cli/textinput"
	"kineshim/workloads/kube"
)

// singleReplica is the annotation with which an operator accepts that a Deployment has one replica.
const singleReplica = "kineshim/single-replica"

// Problem is what could stop an add-on, and what to do.
type Problem struct{ Found, Remedy string }

// Check returns a problem for each add-on that the failure of one node would stop.
// Absent add-ons are no problem. It changes nothing.
func Check(ctx context.Context, c *kube.Client) (problems []Problem, err error) {
	for _, a := range []addon{coreDNS, traefik} {
		d, err := find[appsv1.Deployment](ctx, c, deployments, a.name)
		if err != nil {
			return problems, err
		}
		if d == nil || replicasOf(d) == 0 || textinput.IsOn(d.Annotations[singleReplica]) {
			continue
		}
		selector := kube.Selector{Labels: metav1.FormatLabelSelector(d.Spec.Selector)}
		pods, err := kube.List[corev1.Pod](ctx, c, kube.Pods.In(namespace), selector)
		if err != nil {
			return problems, err
		}
		if problem := a.problem(replicasOf(d), pods); problem != nil {
			if value := d.Annotations[singleReplica]; value != "" && !textinput.IsOff(value) {
				problem.Found += fmt.Sprintf(", and its annotation %s is %.40q instead of true", singleReplica, value)
			}
			problems = append(problems, *problem)
		}
	}
	return problems, nil
}

func (a addon) problem(replicas int, pods []corev1.Pod) *Problem {
	var nodes []string // of each ready pod
	for _, p := range pods {
		if p.DeletionTimestamp == nil && slices.ContainsFunc(p.Status.Conditions, isReady) {
			nodes = append(nodes, p.Spec.NodeName)
		}
	}
	switch {
	case replicas < wantReplicas:
		return &Problem{a.title + " has fewer than two replicas",
			"shimctl workloads enable adds one, or says what to change"}
	case len(nodes) < wantReplicas:
		return &Problem{fmt.Sprintf("%s has %d of %d replicas ready", a.title, len(nodes), replicas),
			fmt.Sprintf("kubectl -n %s describe pods shows why", namespace)}
	case len(slices.Compact(nodes)) == 1:
		return &Problem{fmt.Sprintf("All ready replicas of %s are on %s", a.title, nodes[0]),
			fmt.Sprintf("once another node is ready, run kubectl -n %s rollout restart deployment/%s", namespace, a.name)}
	}
	return nil
}

func isReady(c corev1.PodCondition) bool {
	return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
}
