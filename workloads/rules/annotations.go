package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/cli/textinput"
)

// The annotations of a claim that the rules read too. Package volumes describes them.
const (
	BackupAnnotation  = "kineshim/backup"
	RecoverAnnotation = "kineshim/recover"
)

// ExcludedFromBackups reports whether a claim's owner wants no backups of it.
func ExcludedFromBackups(claim metav1.ObjectMeta) bool {
	return textinput.IsOff(claim.Annotations[BackupAnnotation])
}

// IgnoredKeys describes an object's annotations and labels that are meant for kineshim, but have no
// effect. valid are the annotations for that kind of object.
func IgnoredKeys(object metav1.ObjectMeta, valid ...string) (all []string) {
	for _, key := range slices.Sorted(maps.Keys(object.Annotations)) {
		if isMeantForKineshim(key) && !slices.Contains(valid, key) {
			all = append(all, fmt.Sprintf("the annotation %.80q has no effect here: use %s",
				key, strings.Join(valid, " or ")))
		}
	}

	for _, key := range valid {
		if object.Labels[key] != "" && object.Annotations[key] == "" {
			all = append(all, fmt.Sprintf("the label %s has no effect: set it as an annotation", key))
		}
	}
	return all
}

// isMeantForKineshim includes misspellings of the prefix, and prefixes such as kineshim.io.
func isMeantForKineshim(key string) bool {
	const ours = "kineshim"
	prefix, _, hasPrefix := strings.Cut(strings.ToLower(key), "/")
	isMisspelled := hasPrefix && textinput.Suggest(prefix, []string{ours}) != ""
	return isMisspelled || strings.HasPrefix(prefix, ours)
}

// ignoredKind describes attempts to set a pod's kind, or its default for recovery, that have no effect.
func (c *Cluster) ignoredKind(p *core.Pod) []string {
	all := IgnoredKeys(p.ObjectMeta, KindAnnotation, RecoverAnnotation)

	w := c.workloadOf(p)
	var ofOwner string
	if d := c.indexed().deployments[w.Ref()]; w.Kind == "Deployment" && d != nil {
		ofOwner = d.Annotations[KindAnnotation]
	}
	if s := c.indexed().statefulSets[w.Ref()]; w.Kind == "StatefulSet" && s != nil {
		ofOwner = s.Annotations[KindAnnotation]
	}

	if ofOwner != "" && p.Annotations[KindAnnotation] == "" {
		all = append(all, fmt.Sprintf("the annotation %s has no effect on the %s itself: move it to the pod template",
			KindAnnotation, w.Kind))
	}

	value := strings.TrimSpace(p.Annotations[RecoverAnnotation])
	if sources := c.claimUsers().sources[w]; value != "" && len(sources) > 0 && sources[0].Value != value {
		all = append(all, fmt.Sprintf("the annotation %s of a pod has no effect: the %s's current pod template counts",
			RecoverAnnotation, w.Kind))
	}
	return all
}
