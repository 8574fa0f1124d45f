package manifest

import (
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// fields is a JSON object. A missing one is nil, which can be read and deleted from.
type fields map[string]any

func (f fields) at(path ...string) fields {
	for _, name := range path {
		f, _ = f[name].(map[string]any)
	}
	return f
}

func (f fields) drop(names ...string) {
	for _, name := range names {
		delete(f, name)
	}
}

// list returns the objects in a list.
func (f fields) list(name string) (all []fields) {
	items, _ := f[name].([]any)
	for _, item := range items {
		if object, ok := item.(map[string]any); ok {
			all = append(all, object)
		}
	}
	return all
}

// move renames a field, if it exists.
func (f fields) move(name string, to fields, newName string) {
	if v, ok := f[name]; ok {
		delete(f, name)
		to[newName] = v
	}
}

// jobLabels are generated for a Job, partly from its UID.
var jobLabels = []string{
	"controller-uid", "job-name", "batch.kubernetes.io/controller-uid", "batch.kubernetes.io/job-name",
}

// staleFinalizers belong to a deletion in progress, or to a Job that no longer owns the pod.
var staleFinalizers = []string{"foregroundDeletion", "orphan", "batch.kubernetes.io/job-tracking"}

// clean removes what belongs to the old instance of an object, and would make kubectl apply fail
// or the new instance misbehave.
func clean(u *unstructured.Unstructured) {
	object := fields(u.Object)
	metadata, spec, annotations := object.at("metadata"), object.at("spec"), object.at("metadata", "annotations")
	object.drop("status")
	metadata.drop("uid", "resourceVersion", "managedFields", "creationTimestamp", "generation", "selfLink",
		"deletionTimestamp", "deletionGracePeriodSeconds", "ownerReferences")
	annotations.drop("kubectl.kubernetes.io/last-applied-configuration", "deployment.kubernetes.io/revision")
	stale := func(finalizer string) bool { return slices.Contains(staleFinalizers, finalizer) }
	u.SetFinalizers(slices.DeleteFunc(u.GetFinalizers(), stale))

	switch u.GroupVersionKind().GroupKind().String() {
	case "Service":
		if spec["clusterIP"] != "None" { // another Service may have the address by now
			spec.drop("clusterIP", "clusterIPs")
		}
	case "PersistentVolumeClaim":
		spec.drop("volumeName")
		annotations.drop("pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller",
			"volume.kubernetes.io/selected-node", "volume.kubernetes.io/storage-provisioner",
			"volume.beta.kubernetes.io/storage-provisioner")
	case "PersistentVolume":
		spec.at("claimRef").drop("uid", "resourceVersion")
	case "Pod":
		spec.drop("nodeName", "ephemeralContainers") // a new pod must not have the latter
	case "Secret":
		if object["type"] == "kubernetes.io/service-account-token" { // the token names the account's old UID
			annotations.drop("kubernetes.io/service-account.uid")
			object.at("data").drop("token")
		}
	case "Job.batch":
		if spec["manualSelector"] != true {
			spec.drop("selector")
			metadata.at("labels").drop(jobLabels...)
			spec.at("template", "metadata", "labels").drop(jobLabels...)
		}
	case "CustomResourceDefinition.apiextensions.k8s.io":
		if u.GetAPIVersion() == "apiextensions.k8s.io/v1beta1" {
			u.SetAPIVersion("apiextensions.k8s.io/v1")
			upgradeDefinition(spec)
		}
	}
	for _, name := range []string{"annotations", "labels"} {
		if len(metadata.at(name)) == 0 {
			metadata.drop(name)
		}
	}
	if len(u.GetFinalizers()) == 0 {
		metadata.drop("finalizers")
	}
}

// upgradeDefinition converts a CustomResourceDefinition's spec to v1. The API server stores it as
// v1beta1, which it no longer accepts. That version has once what all versions have in common.
func upgradeDefinition(spec fields) {
	for old, name := range map[string]string{
		"validation": "schema", "subresources": "subresources",
		"additionalPrinterColumns": "additionalPrinterColumns", "selectableFields": "selectableFields",
	} {
		for _, version := range spec.list("versions") {
			if common, ok := spec[old]; ok {
				version[name] = common
			}
		}
		spec.drop(old)
	}
	spec.drop("version")
	for _, version := range spec.list("versions") {
		for _, column := range version.list("additionalPrinterColumns") {
			column.move("JSONPath", column, "jsonPath")
		}
	}
	conversion, webhook := spec.at("conversion"), map[string]any{}
	conversion.move("webhookClientConfig", webhook, "clientConfig")
	conversion.move("conversionReviewVersions", webhook, "conversionReviewVersions")
	if conversion["strategy"] == "Webhook" {
		conversion["webhook"] = webhook
	}
}
