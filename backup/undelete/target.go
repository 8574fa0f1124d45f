// Package undelete creates deleted Kubernetes objects again, from the backup. It finds the moment before
// their deletion, and creates no workload before the claims have their files. See ../DESIGN.md.
package undelete

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/validation"

	"kineshim/backup/manifest"
	"kineshim/kineshim/snapshot"
)

// releaseNamespace is Helm's annotation on each object of a release.
const releaseNamespace = "meta.helm.sh/release-namespace"

// Target is what the operator wants back.
type Target struct {
	arg string
	// namespace is that of the objects. For a kind without namespaces, it is the object's name, which
	// only the keys can tell apart from KIND/NAMESPACE.
	namespace string
	// named is nil for a whole namespace.
	named *manifest.Selection
}

// ParseTarget parses NAMESPACE, or objects as manifest.Select does.
func ParseTarget(arg string) (Target, error) {
	parts := strings.Split(arg, "/")
	if len(parts) == 1 {
		if len(validation.IsDNS1123Label(arg)) > 0 {
			return Target{}, fmt.Errorf("%.80q is not the name of a namespace: write NAMESPACE or KIND/NAMESPACE/NAME", arg)
		}
		return Target{arg: arg, namespace: arg}, nil
	}

	named, err := manifest.Select([]string{arg}, "")
	if err != nil || parts[0] == "" {
		return Target{}, fmt.Errorf("%.80q: write NAMESPACE, KIND/NAMESPACE/NAME, or KIND/NAME without a namespace", arg)
	}
	t := Target{arg: arg, namespace: parts[1], named: named}
	if named.Names(manifest.ParseKey(t.namespaceKey())) {
		t.named = nil
	}
	return t, nil
}

func (t Target) String() string {
	if t.named == nil {
		return "the namespace " + t.namespace
	}
	return t.arg
}

// Wants reports whether Objects needs a key.
func (t Target) Wants(key string) bool {
	o := manifest.ParseKey(key)
	return o.Name() != "" && o.Managed(nil) == "" && (o.Namespace() == t.namespace || o.Namespace() == "")
}

// watches reports whether a key's changes can be a part of the target's deletion.
func (t Target) watches(key string) bool {
	o := manifest.ParseKey(key)
	switch {
	case t.isNamespace(o): // its deletion may remove a workload's claims before the workload
		return true
	case t.named != nil:
		return t.named.Wants(key)
	}

	// Endpoints change while pods stop, and don't always say that a controller manages them.
	return t.Wants(key) && o.Builtin() != "endpoints"
}

func (t Target) namespaceKey() string { return "/registry/namespaces/" + t.namespace }

func (t Target) isNamespace(o manifest.Object) bool {
	return o.Builtin() == "namespaces" && o.Name() == t.namespace
}

// Objects returns what to create from the keys of a moment, in the order of creation.
func (t Target) Objects(ctx context.Context, content *snapshot.Content) ([]manifest.Object, error) {
	var all []manifest.Object
	selecting := manifest.SelectingServices{}
	err := content.Rows(ctx, func(row snapshot.Row) error {
		if o, ok := t.decode(row); ok {
			all = append(all, o)
			selecting.Add(o)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	chosen := slices.DeleteFunc(slices.Clone(all), func(o manifest.Object) bool {
		return t.named != nil && !t.named.Names(o)
	})
	if len(chosen) == 0 || (t.named == nil && !slices.ContainsFunc(chosen, t.isNamespace)) {
		return nil, fmt.Errorf("the backup doesn't have %s at that time: check the name, or choose another time", t)
	}

	chosen = slices.DeleteFunc(chosen, func(o manifest.Object) bool { return !comesBack(o, selecting) })
	if len(chosen) == 0 {
		return nil, fmt.Errorf("%s would run again, or its controller creates it. To print it, use shimctl backup show", t)
	}
	if t.named != nil {
		chosen = append(chosen, t.dependents(chosen, all)...)
	}

	// The claims may be gone by then, and a StatefulSet would create them empty.
	for _, o := range all {
		if t.isNamespace(o) && o.Stored() != nil && o.Stored().GetDeletionTimestamp() != nil {
			return nil, fmt.Errorf("the namespace %s was already being deleted at that time: choose an earlier one, or none",
				t.namespace)
		}
	}
	slices.SortStableFunc(chosen, manifest.Compare)
	return chosen, nil
}

// decode also accepts what the namespace's Helm releases have outside of it, such as ClusterRoles.
func (t Target) decode(row snapshot.Row) (_ manifest.Object, ok bool) {
	if !t.Wants(row.Key) {
		return manifest.Object{}, false
	}
	key := manifest.ParseKey(row.Key)
	if key.Namespace() != "" || t.isNamespace(key) || (t.named != nil && t.named.Wants(row.Key)) {
		return manifest.Decode(row.Key, row.Value), true
	}

	if t.named != nil || !bytes.Contains(row.Value, []byte(releaseNamespace)) {
		return manifest.Object{}, false
	}
	o := manifest.Decode(row.Key, row.Value)
	return o, o.Stored() != nil && o.Stored().GetAnnotations()[releaseNamespace] == t.namespace
}

// dependents returns the claims and Secrets that the named objects own, and the claims that they use.
func (t Target) dependents(named, all []manifest.Object) (chosen []manifest.Object) {
	for _, o := range all {
		if t.named.Names(o) || !hasData(o) || !comesBack(o, nil) {
			continue
		}
		if slices.ContainsFunc(named, func(user manifest.Object) bool { return owns(user, o) || uses(user, o) }) {
			chosen = append(chosen, o)
		}
	}
	return chosen
}

func owns(owner, o manifest.Object) bool {
	if owner.Stored() == nil || o.Stored() == nil {
		return false
	}
	return slices.ContainsFunc(o.Stored().GetOwnerReferences(), func(r metav1.OwnerReference) bool {
		return r.UID == owner.Stored().GetUID()
	})
}

// podSpecs are the places where built-in workloads describe their pods.
var podSpecs = [][]string{{"spec"}, {"spec", "template", "spec"}, {"spec", "jobTemplate", "spec", "template", "spec"}}

// uses reports whether a workload's pods mount the claim.
func uses(workload, claim manifest.Object) bool {
	if workload.Stored() == nil || !isClaim(claim) {
		return false
	}

	object := workload.Stored().Object
	for _, spec := range podSpecs {
		if slices.Contains(eachText(object, append(spec, "volumes"), "persistentVolumeClaim", "claimName"), claim.Name()) {
			return true
		}
	}

	for _, template := range eachText(object, []string{"spec", "volumeClaimTemplates"}, "metadata", "name") {
		ordinal, ok := strings.CutPrefix(claim.Name(), template+"-"+workload.Name()+"-")
		if ok && strings.Trim(ordinal, "0123456789") == "" {
			return true
		}
	}
	return false
}

// eachText returns a field of each item in a list.
func eachText(object map[string]any, list []string, field ...string) (all []string) {
	items, _, _ := unstructured.NestedSlice(object, list...) // a custom resource may have another type there
	for _, item := range items {
		fields, _ := item.(map[string]any)
		all = append(all, text(fields, field...))
	}
	return all
}

// text returns "" unless the field is a string.
func text(object map[string]any, field ...string) string {
	value, _, _ := unstructured.NestedString(object, field...)
	return value
}
