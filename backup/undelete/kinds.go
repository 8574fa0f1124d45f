package undelete

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/backup/manifest"
)

var (
	workloads = []string{"pods", "replicationcontrollers", "replicasets", "deployments", "statefulsets", "daemonsets",
		"cronjobs"}
	// interceptors would make requests fail until their pods run.
	interceptors = []string{"mutatingwebhookconfigurations", "validatingwebhookconfigurations", "apiservices"}
)

func isClaim(o manifest.Object) bool  { return o.Builtin() == "persistentvolumeclaims" }
func isSecret(o manifest.Object) bool { return o.Builtin() == "secrets" }

// hasData reports whether a controller could only create the object again with other content.
func hasData(o manifest.Object) bool { return isClaim(o) || isSecret(o) }

// The phases of an undelete. Each begins only if the earlier ones have no obstacle.
const (
	passive = iota
	starting
	intercepting
)

// phase counts a custom resource as a workload, because its operator may start pods.
func phase(o manifest.Object) int {
	switch {
	case slices.Contains(interceptors, o.Resource()):
		return intercepting
	case o.Resource() == "customresourcedefinitions":
		return passive
	case o.Builtin() == "" || slices.Contains(workloads, o.Builtin()):
		return starting
	}
	return passive
}

// comesBack reports whether undelete creates such an object. A CronJob has no missed runs afterwards,
// because Kubernetes counts them from its last one in the status, or else from its creation.
func comesBack(o manifest.Object, selecting manifest.SelectingServices) bool {
	stored := o.Stored()
	switch {
	case o.Builtin() == "jobs":
		return false
	case stored == nil:
		return true
	case o.Builtin() == "pods" && slices.Contains([]string{"Never", "OnFailure"},
		text(stored.Object, "spec", "restartPolicy")):
		return false // it would run again, like a Job
	case isClaim(o):
		owner := metav1.GetControllerOf(stored)
		return owner == nil || owner.Kind != "Pod" // an ephemeral one would block its pod's replacement
	}
	return isSecret(o) || o.Managed(selecting) == ""
}

// release returns the name and the status of the Helm release that the object records; "" for other objects.
func release(o manifest.Object) (name, status string) {
	if o.Stored() == nil || (!isSecret(o) && o.Builtin() != "configmaps") {
		return "", ""
	}
	labels := o.Stored().GetLabels()
	if labels["owner"] != "helm" {
		return "", ""
	}
	return labels["name"], labels["status"]
}
