package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/cli/textinput"
)

// claimKind is the Kind of a claim's own OptInSource.
const claimKind = "PersistentVolumeClaim"

// OptInSource is what one object says with RecoverAnnotation.
type OptInSource struct {
	Kind string `json:"kind,omitempty"`
	Name string `json:"name,omitempty"`
	// PodTemplate means that it is the object's pod template.
	PodTemplate bool `json:"podTemplate,omitempty"`
	// Value is "" if the object says nothing. It may be invalid.
	Value string `json:"value,omitempty"`
	// Mistyped names the annotation or label that the object has instead, if any.
	Mistyped string `json:"-"`
	// Unknown says why the object wasn't read.
	Unknown string `json:"-"`

	asks bool
}

// OptIn has the nearest source for each workload of a claim, without duplicates. It is empty if nothing
// is said about the claim. A recovery needs the same valid value in all of them.
type OptIn []OptInSource

// UnreadOptIn is the default of a claim whose sources can't be read.
func UnreadOptIn(err error) OptIn { return OptIn{{Unknown: err.Error(), asks: true}} }

// OptInOf returns the sources that count for a claim. inherited is its Cluster.DefaultOptIn, or nil if
// its volume is of a kind that has no backups.
func OptInOf(claim metav1.ObjectMeta, inherited OptIn) OptIn {
	owner := metav1.GetControllerOf(&claim)
	isEphemeral := owner != nil && owner.Kind == "Pod"
	if ExcludedFromBackups(claim) || isEphemeral {
		inherited = nil
	}

	own := sourceOf(claimKind, claim.Name, claim)
	if !own.isSet() {
		return inherited
	}
	return OptIn{own.over(OptInSource{asks: inherited.Asks()})}
}

// Asks reports whether the claim opts in, or may be meant to. A doubtful one must be an obstacle.
// Otherwise, the rest of its application would be rolled back without it.
func (o OptIn) Asks() bool { return slices.ContainsFunc(o, func(s OptInSource) bool { return s.asks }) }

// IsInherited reports whether the sources are other objects than the claim.
func (o OptIn) IsInherited() bool { return len(o) > 0 && o[0].Kind != claimKind }

func (s OptInSource) String() string {
	switch {
	case s.Kind == claimKind:
		return "the claim"
	case s.PodTemplate:
		return fmt.Sprintf("the pod template of %s %s", s.Kind, s.Name)
	}
	return s.Kind + " " + s.Name
}

func (s OptInSource) isSet() bool { return s.Value != "" || s.Mistyped != "" }

// over returns what counts of a source, and of the next one that is farther from the claim.
func (s OptInSource) over(farther OptInSource) OptInSource {
	switch {
	case s.Value != "":
		return s
	case s.Mistyped != "", s.Unknown != "" && farther.asks: // either may be meant to opt out
		s.asks = s.asks || farther.asks
		return s
	}
	return farther
}

func sourceOf(kind, name string, object metav1.ObjectMeta) OptInSource {
	s := OptInSource{Kind: kind, Name: name, Value: strings.TrimSpace(object.Annotations[RecoverAnnotation])}
	if s.Value != "" {
		s.asks = !textinput.IsOff(s.Value)
		return s
	}

	s.noteMistyped("annotation", object.Annotations)
	s.noteMistyped("label", object.Labels)
	return s
}

// noteMistyped records the first key that resembles RecoverAnnotation. One whose value opts in is preferred.
func (s *OptInSource) noteMistyped(what string, values map[string]string) {
	const word = "recover"
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if s.asks || strings.TrimSpace(values[key]) == "" || !isMeantForKineshim(key) {
			continue
		}

		name := strings.ToLower(key[strings.LastIndex(key, "/")+1:])
		if strings.Contains(name, word) || textinput.Suggest(name, []string{word}) != "" {
			s.Mistyped = fmt.Sprintf("the %s %.80q", what, key)
			s.asks = !textinput.IsOff(values[key])
		}
	}
}

// DefaultOptIn returns what a claim's pod templates, workloads and Namespace say.
func (c *Cluster) DefaultOptIn(namespace, claim string) (all OptIn) {
	x := c.claimUsers()
	fallback := x.namespaces[namespace]

	users := x.of(namespace, claim)
	if len(users) == 0 && fallback.isSet() {
		return OptIn{fallback}
	}
	for _, w := range users {
		nearest := fallback
		for _, s := range slices.Backward(x.sources[w]) {
			nearest = s.over(nearest)
		}
		if !nearest.isSet() && !nearest.asks {
			nearest = OptInSource{Kind: w.Kind, Name: w.Name}
		}
		all = append(all, nearest)
	}

	if !slices.ContainsFunc(all, func(s OptInSource) bool { return s.isSet() || s.asks }) {
		return nil
	}
	slices.SortFunc(all, func(a, b OptInSource) int { return cmp.Compare(a.String(), b.String()) })
	return slices.Compact(all)
}

// asksForRecovery takes namespace/name. A claim has no volume in the middle of a restore.
func (c *Cluster) asksForRecovery(ref string) bool {
	claim, found := c.indexed().claims[ref]
	volume := c.indexed().volumes[ref]
	isOnServer := volume != nil && isNodeDirectory(volume) && c.anyNode(func(n *core.Node) bool {
		return n.Annotations[ServerAnnotation] != "" && admits(volume, n)
	})

	var inherited OptIn
	if isOnServer || (found && volume == nil) {
		inherited = c.DefaultOptIn(claim.Namespace, claim.Name)
	}
	return OptInOf(claim.ObjectMeta, inherited).Asks()
}

// hasOptedIn reports whether one of a workload's claims asks for recovery. Without pods, its template
// names the claims.
func (c *Cluster) hasOptedIn(w Workload) bool {
	pods := c.indexed().siblings[w]
	if len(pods) == 0 {
		return slices.ContainsFunc(c.Claims, func(claim core.PersistentVolumeClaim) bool {
			return claim.Namespace == w.Namespace && slices.Contains(c.claimUsers().of(w.Namespace, claim.Name), w) &&
				c.asksForRecovery(w.Namespace+"/"+claim.Name)
		})
	}
	return slices.ContainsFunc(pods, func(p *core.Pod) bool {
		return slices.ContainsFunc(claimsIn(p.Namespace, p.Spec), c.asksForRecovery)
	})
}
