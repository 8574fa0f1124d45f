package rules

import (
	"encoding/json"
	"maps"
	"slices"

	core "k8s.io/api/core/v1"
)

// HeldAnnotation on a held pod has the Limits that it had before. Its prefix isn't kineshim/, because
// 0.7.0 reports such a key on a pod as a mistake.
const HeldAnnotation = "held-by.kineshim/original-limits"

const (
	// heldSeconds is ten years. A pod that has no limit at all is pinned for 0.7.0.
	heldSeconds = 10 * 365 * 24 * 60 * 60
	// defaultSeconds is the limit that the API server adds, unless it is configured otherwise.
	defaultSeconds = 300
)

// failureTaints are the keys of the taints with which Kubernetes evicts a failed Node's pods.
var failureTaints = []string{core.TaintNodeNotReady, core.TaintNodeUnreachable}

// Limits are a pod's tolerationSeconds, by the key of one of the failureTaints.
type Limits map[string]int64

// MustWait reports whether a pod would harm its files if Kubernetes replaced it without proof: two
// pods would write to them, or the new one would start without them.
func (c *Cluster) MustWait(p *core.Pod) bool {
	kind, _ := c.Classify(p)
	annotatedExclusive := kind == Exclusive && p.Annotations[KindAnnotation] != ""
	writesFiles := slices.ContainsFunc(p.Spec.Volumes, func(v core.Volume) bool { return keepsFilesIn(p, v) })
	return annotatedExclusive || (kind != Stateless && writesFiles)
}

// keepsFilesIn reports whether the pod writes to a volume that outlives it.
func keepsFilesIn(p *core.Pod, v core.Volume) bool {
	if v.HostPath != nil {
		return holdsData(p, v)
	}

	readOnlyDevice := (v.ISCSI != nil && v.ISCSI.ReadOnly) || (v.FC != nil && v.FC.ReadOnly)
	readOnlyDriver := v.CSI != nil && v.CSI.ReadOnly != nil && *v.CSI.ReadOnly
	return !isPrivate(v) && !readOnlyDevice && !readOnlyDriver && writesTo(p, v)
}

// HeldLimits returns the limits that a held pod had before; nil if it isn't held.
func HeldLimits(p *core.Pod) (original Limits) {
	if json.Unmarshal([]byte(p.Annotations[HeldAnnotation]), &original) != nil {
		return nil
	}
	maps.DeleteFunc(original, func(key string, _ int64) bool { return !slices.Contains(failureTaints, key) })
	if len(original) == 0 {
		return nil
	}
	return original
}

// DefaultLimits returns the limits of a pod that its owner hasn't chosen. Without a template, any limit but
// Kubernetes' default counts as chosen.
func DefaultLimits(p *core.Pod, template *core.PodSpec) Limits {
	limits := Limits{}
	for _, key := range failureTaints {
		i := tolerationFor(p.Spec.Tolerations, key)
		if i < 0 || p.Spec.Tolerations[i].Key != key || p.Spec.Tolerations[i].TolerationSeconds == nil {
			continue
		}

		seconds := *p.Spec.Tolerations[i].TolerationSeconds
		chosen := seconds != defaultSeconds
		if template != nil {
			chosen = tolerationFor(template.Tolerations, key) >= 0
		}
		if !chosen {
			limits[key] = seconds
		}
	}
	return limits
}

// tolerationFor returns the index of the toleration that Kubernetes applies to a NoExecute taint with this
// key and no value, which is the first that matches; -1 if there is none.
func tolerationFor(all []core.Toleration, key string) int {
	return slices.IndexFunc(all, func(t core.Toleration) bool {
		return matches(t, core.Taint{Key: key, Effect: core.TaintEffectNoExecute})
	})
}

// Evicting reports whether Kubernetes is counting down the limits of a Node's pods.
func Evicting(n *core.Node) bool {
	return slices.ContainsFunc(n.Spec.Taints, func(t core.Taint) bool {
		return t.Effect == core.TaintEffectNoExecute && slices.Contains(failureTaints, t.Key)
	})
}

// HeldTolerations returns the pod's tolerations with the original limits lifted.
//
// Once Kubernetes has scheduled an eviction, it ignores a new limit, and only the absence of any cancels it.
func HeldTolerations(p *core.Pod, original Limits, evicting bool) []core.Toleration {
	return withLimits(p, original, func(_ int64, current *int64) *int64 {
		heldInTime := current != nil && *current == heldSeconds
		if evicting && !heldInTime {
			return nil
		}
		return new(int64(heldSeconds))
	})
}

// UnlimitedTolerations returns the pod's tolerations without the original limits, or any others in their place.
func UnlimitedTolerations(p *core.Pod, original Limits) []core.Toleration {
	return withLimits(p, original, func(int64, *int64) *int64 { return nil })
}

// ReleasedTolerations returns the pod's tolerations with the original limits.
func ReleasedTolerations(p *core.Pod, original Limits) []core.Toleration {
	return withLimits(p, original, func(seconds int64, _ *int64) *int64 { return &seconds })
}

func withLimits(p *core.Pod, original Limits, choose func(original int64, current *int64) *int64) []core.Toleration {
	all := slices.Clone(p.Spec.Tolerations)
	for key, seconds := range original {
		if i := tolerationFor(all, key); i >= 0 {
			all[i].TolerationSeconds = choose(seconds, all[i].TolerationSeconds)
		}
	}
	return all
}

// toleratesForever reports whether the pod's owner wants it to stay on an unreachable Node. A hold doesn't count.
func toleratesForever(p *core.Pod) bool {
	return slices.ContainsFunc(ReleasedTolerations(p, HeldLimits(p)), staysWhenUnreachable)
}
