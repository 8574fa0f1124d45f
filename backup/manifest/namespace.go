package manifest

import (
	"cmp"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// omittedByKey returns why a namespace is printed without this object; "" if the key gives no reason.
func omittedByKey(r ref) string {
	switch resource := r.builtin(); {
	case resource == "events", resource == "leases":
		return resource
	case resource == "configmaps" && r.name == "kube-root-ca.crt":
		return r.name
	}
	return ""
}

// withoutManaged leaves out the objects that controllers create again, and counts them in omitted.
func withoutManaged(all []entry, omitted map[string]int) []entry {
	selecting := SelectingServices{}
	for _, e := range all {
		selecting.Add(e.Object)
	}
	return slices.DeleteFunc(slices.Clone(all), func(e entry) bool {
		why := e.Managed(selecting)
		if why != "" {
			omitted[why]++
		}
		return why != ""
	})
}

// SelectingServices has the names of a namespace's Services that have a selector.
type SelectingServices map[string]bool

// Add ignores other objects.
func (s SelectingServices) Add(o Object) {
	if o.object != nil && o.Builtin() == "services" {
		s[o.ref.name] = len(fields(o.object.Object).at("spec", "selector")) > 0
	}
}

// Managed describes the object if the cluster creates it by itself. Otherwise it returns "".
func (o Object) Managed(selecting SelectingServices) string {
	if why := omittedByKey(o.ref); why != "" {
		return why
	}

	switch {
	case o.object == nil || o.ref.namespace == "": // the Namespace is needed, whoever owns it
		return ""
	case metav1.GetControllerOf(o.object) != nil:
		return "objects that a controller owns"
	// Endpoints have no owner, and the label only since Kubernetes 1.33.
	case o.Builtin() == "endpoints" &&
		(selecting[o.ref.name] || o.object.GetLabels()["endpoints.kubernetes.io/managed-by"] != ""):
		return "endpoints that a controller manages"
	// Kubernetes creates it with the namespace, and kubectl apply fails if it loses that race.
	case o.Builtin() == "serviceaccounts" && o.ref.name == "default" && isBlank(o.object):
		return "the default service account"
	}
	return ""
}

// isBlank reports whether a service account has nothing but its name.
func isBlank(o *unstructured.Unstructured) bool {
	return len(o.GetLabels())+len(o.GetAnnotations()) == 0 && o.Object["secrets"] == nil &&
		o.Object["imagePullSecrets"] == nil && o.Object["automountServiceAccountToken"] == nil
}

// applyOrder puts objects after those that they need. "" stands for all other resources.
var applyOrder = []string{
	"customresourcedefinitions", "namespaces", "storageclasses", "persistentvolumes", "persistentvolumeclaims",
	"serviceaccounts", "secrets", "configmaps", "limitranges", "services", "",
	"pods", "replicationcontrollers", "replicasets", "deployments", "statefulsets", "daemonsets", "jobs", "cronjobs",
}

// Compare orders objects so that each follows those that it needs.
func Compare(a, b Object) int { return cmp.Compare(rank(a.ref), rank(b.ref)) }

func rank(r ref) int {
	resource := r.builtin()
	if r.group == "apiextensions.k8s.io" {
		resource = r.resource
	}
	if i := slices.Index(applyOrder, resource); i >= 0 {
		return i
	}
	return slices.Index(applyOrder, "")
}
