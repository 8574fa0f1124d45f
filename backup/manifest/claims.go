package manifest

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Claims returns the selected PersistentVolumeClaims whose files an operator may want back. That includes
// those of a StatefulSet, which Write may leave out: it would create them empty, and adopts existing ones.
func (s *Selection) Claims() (all []metav1.ObjectMeta) {
	for _, e := range s.entries {
		if e.object == nil || e.ref.builtin() != "persistentvolumeclaims" {
			continue
		}
		if owner := metav1.GetControllerOf(e.object); owner == nil || owner.Kind == "StatefulSet" {
			all = append(all, metav1.ObjectMeta{
				Namespace: e.ref.namespace, Name: e.ref.name, UID: e.object.GetUID(), Annotations: e.object.GetAnnotations(),
			})
		}
	}
	return all
}
