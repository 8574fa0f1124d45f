package manifest

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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
	hasSelector := map[string]bool{}
	for _, e := range all {
		if e.object != nil && e.ref.builtin() == "services" {
			hasSelector[e.ref.name] = len(fields(e.object.Object).at("spec", "selector")) > 0
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(e entry) bool {
		switch {
		case e.object == nil || e.ref.namespace == "": // the Namespace is needed, whoever owns it
			return false
		case metav1.GetControllerOf(e.object) != nil:
			omitted["objects that a controller owns"]++
		// Endpoints have no owner, and the label only since Kubernetes 1.33.
		case e.ref.builtin() == "endpoints" &&
			(hasSelector[e.ref.name] || e.object.GetLabels()["endpoints.kubernetes.io/managed-by"] != ""):
			omitted["endpoints that a controller manages"]++
		// Kubernetes creates it with the namespace, and kubectl apply fails if it loses that race.
		case e.ref.builtin() == "serviceaccounts" && e.ref.name == "default" && isBlank(e):
			omitted["the default service account"]++
		default:
			return false
		}
		return true
	})
}

// isBlank reports whether a service account has nothing but its name.
func isBlank(e entry) bool {
	o := e.object
	return len(o.GetLabels())+len(o.GetAnnotations()) == 0 && o.Object["secrets"] == nil &&
		o.Object["imagePullSecrets"] == nil && o.Object["automountServiceAccountToken"] == nil
}

// applyOrder puts objects after those that they need. "" stands for all other resources.
var applyOrder = []string{
	"customresourcedefinitions", "namespaces", "storageclasses", "persistentvolumes", "persistentvolumeclaims",
	"serviceaccounts", "secrets", "configmaps", "limitranges", "services", "",
	"pods", "replicationcontrollers", "replicasets", "deployments", "statefulsets", "daemonsets", "jobs", "cronjobs",
}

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
