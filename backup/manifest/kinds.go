package manifest

import (
	"cmp"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
)

// ref is what a key says about its object. group is "" for the kinds of the API server itself,
// whose keys don't have one.
type ref struct{ group, resource, namespace, name string }

// irregular has the resources that aren't stored under their own name (Kubernetes'
// SpecialDefaultResourcePrefixes).
var irregular = map[string]string{
	"minions/": "nodes", "services/specs/": "services", "services/endpoints/": "endpoints", "ingress/": "ingresses",
	"controllers/": "replicationcontrollers",
}

// parseKey parses /registry/[GROUP/]RESOURCE/[NAMESPACE/]NAME. Other keys have a zero ref.
func parseKey(key string) ref {
	path, ok := strings.CutPrefix(key, "/registry/")
	if !ok {
		return ref{}
	}
	var r ref
	first, rest, _ := strings.Cut(path, "/")
	if strings.Contains(first, ".") { // a custom resource's group must have a dot
		r.group = first
		first, rest, _ = strings.Cut(rest, "/")
	}
	r.resource = first
	for prefix, resource := range irregular {
		if after, ok := strings.CutPrefix(path, prefix); ok {
			r.resource, rest = resource, after
		}
	}
	if r.namespace, r.name, ok = strings.Cut(rest, "/"); !ok {
		r.namespace, r.name = "", rest
	}
	return r
}

// builtin returns the resource, or "" if it is a custom one, which may have the same name.
func (r ref) builtin() string {
	if r.group != "" {
		return ""
	}
	return r.resource
}

// shortNames are those of kubectl api-resources.
var shortNames = map[string]string{
	"cj": "cronjobs", "cm": "configmaps", "crd": "customresourcedefinitions", "crds": "customresourcedefinitions",
	"csr": "certificatesigningrequests", "deploy": "deployments", "ds": "daemonsets", "ep": "endpoints", "ev": "events",
	"hpa": "horizontalpodautoscalers", "ing": "ingresses", "ip": "ipaddresses", "limits": "limitranges",
	"netpol": "networkpolicies", "no": "nodes", "ns": "namespaces", "pc": "priorityclasses",
	"pdb": "poddisruptionbudgets", "po": "pods", "pv": "persistentvolumes", "pvc": "persistentvolumeclaims",
	"quota": "resourcequotas", "rc": "replicationcontrollers", "rs": "replicasets", "sa": "serviceaccounts",
	"sc": "storageclasses", "sts": "statefulsets", "svc": "services",
}

// builtinResources maps the singular and plural names of built-in kinds, with and without their
// group, to the plural.
var builtinResources = sync.OnceValue(func() map[schema.GroupResource]string {
	all := map[schema.GroupResource]string{}
	for gvk := range scheme.Scheme.AllKnownTypes() {
		plural, singular := meta.UnsafeGuessKindToResource(gvk)
		for _, name := range []string{plural.Resource, singular.Resource} {
			all[schema.GroupResource{Resource: name}] = plural.Resource
			all[schema.GroupResource{Resource: name, Group: gvk.Group}] = plural.Resource
		}
	}
	return all
})

// kind is the KIND of an argument. As in kubectl, a built-in kind hides a custom one of the same
// name, unless the group is given.
type kind struct {
	schema.GroupResource
	builtin bool
}

func parseKind(text string) kind {
	gr := schema.ParseGroupResource(strings.ToLower(text))
	gr.Resource = cmp.Or(shortNames[gr.Resource], gr.Resource)
	if plural, ok := builtinResources()[gr]; ok {
		return kind{schema.GroupResource{Resource: plural}, true}
	}
	return kind{GroupResource: gr}
}

// mayMatch is matches without the value. A custom resource's singular can't be derived from its key.
func (k kind) mayMatch(r ref) bool {
	if k.builtin || r.group == "" {
		return k.Group == "" && k.matches(r, nil)
	}
	return k.Group == "" || k.Group == r.group
}

// matches takes nil for an object that can't be decoded.
func (k kind) matches(r ref, object *unstructured.Unstructured) bool {
	switch {
	case k.builtin:
		return r.builtin() == k.Resource
	case r.resource == k.Resource:
		return true
	case object != nil:
		return strings.EqualFold(object.GetKind(), k.Resource)
	}
	plural, _ := meta.UnsafeGuessKindToResource(schema.GroupVersionKind{Kind: k.Resource})
	return r.resource == plural.Resource
}
