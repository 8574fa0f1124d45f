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

// AsksForRecovery reports whether a claim opts in. One with an invalid value or a mistyped key does,
// so that it is an obstacle. Otherwise, the rest of its application would be rolled back without it.
func AsksForRecovery(claim metav1.ObjectMeta) bool {
	return optsIn(claim.Annotations[RecoverAnnotation]) || MistypedOptIn(claim) != ""
}

func optsIn(value string) bool { return strings.TrimSpace(value) != "" && !textinput.IsOff(value) }

// MistypedOptIn names the annotation or label that a claim has in place of RecoverAnnotation, if any.
func MistypedOptIn(claim metav1.ObjectMeta) string {
	if strings.TrimSpace(claim.Annotations[RecoverAnnotation]) != "" {
		return ""
	}

	if key := findOptIn(claim.Annotations); key != "" {
		return fmt.Sprintf("the annotation %.80q", key)
	}
	if key := findOptIn(claim.Labels); key != "" {
		return fmt.Sprintf("the label %.80q", key)
	}
	return ""
}

// findOptIn returns the first key that resembles RecoverAnnotation, and whose value opts in.
func findOptIn(values map[string]string) string {
	const word = "recover"
	for _, key := range slices.Sorted(maps.Keys(values)) {
		name := strings.ToLower(key[strings.LastIndex(key, "/")+1:])
		resembles := strings.Contains(name, word) || textinput.Suggest(name, []string{word}) != ""
		if resembles && isMeantForKineshim(key) && optsIn(values[key]) {
			return key
		}
	}
	return ""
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

// ignoredKind describes attempts to set a pod's kind that have no effect.
func (c *Cluster) ignoredKind(p *core.Pod) []string {
	all := IgnoredKeys(p.ObjectMeta, KindAnnotation)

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
	return all
}
