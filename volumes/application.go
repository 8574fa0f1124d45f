package volumes

import (
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
)

// ClaimsOf returns the claims that a pod mounts, as NAMESPACE/NAME.
func ClaimsOf(pod core.Pod) (refs []string) {
	for _, v := range pod.Spec.Volumes {
		switch {
		case v.PersistentVolumeClaim != nil:
			refs = append(refs, pod.Namespace+"/"+v.PersistentVolumeClaim.ClaimName)
		case v.Ephemeral != nil:
			refs = append(refs, pod.Namespace+"/"+pod.Name+"-"+v.Name)
		}
	}
	return refs
}

// Finished reports whether a pod has exited, or has been deleted and is only held by a finalizer.
func Finished(pod core.Pod) bool {
	exited := pod.Status.Phase == core.PodSucceeded || pod.Status.Phase == core.PodFailed
	deleted := pod.DeletionGracePeriodSeconds != nil && *pod.DeletionGracePeriodSeconds == 0
	return exited || deleted
}

// SharedByPods returns the claims of each pod that hasn't finished.
func SharedByPods(pods []core.Pod) (shared [][]string) {
	for _, pod := range pods {
		if !Finished(pod) {
			shared = append(shared, ClaimsOf(pod))
		}
	}
	return shared
}

// Named is a Claim, or a type that embeds one.
type Named interface{ Ref() string }

// Applications groups the claims that appear together in a list of shared, directly or through
// other claims. A name that isn't among claims connects nothing. The order of claims is kept.
func Applications[T Named](claims []T, shared [][]string) [][]T {
	index := map[string]int{}
	parent := make([]int, len(claims)) // a disjoint-set forest, whose roots are the lowest indexes
	for i, c := range claims {
		index[c.Ref()] = i
		parent[i] = i
	}
	root := func(i int) int {
		for parent[i] != i {
			i = parent[i]
		}
		return i
	}

	for _, refs := range shared {
		var roots []int
		for _, ref := range refs {
			if i, found := index[ref]; found {
				roots = append(roots, root(i))
			}
		}
		for _, r := range roots {
			parent[r] = slices.Min(roots)
		}
	}

	groups := make([][]T, len(claims))
	for i, c := range claims {
		groups[root(i)] = append(groups[root(i)], c)
	}
	return slices.DeleteFunc(groups, func(group []T) bool { return len(group) == 0 })
}

// Refs returns the claims' names, separated by spaces as on a command line.
func Refs[T Named](claims []T) string {
	refs := make([]string, len(claims))
	for i, c := range claims {
		refs[i] = c.Ref()
	}
	return strings.Join(refs, " ")
}
