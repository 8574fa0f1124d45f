package undelete_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/backup/undelete"
	"kineshim/testkit/k3stest"
)

var (
	must      = k3stest.Must
	errKilled = errors.New("killed")
)

type (
	object = unstructured.Unstructured
	fields = map[string]any
)

// kubernetes simulates the API server, the garbage collector, local-path-provisioner, and the controllers
// of Deployments and StatefulSets. Its pods start at once, and write to their volumes.
type kubernetes struct {
	t *testing.T
	// objects are by their keys in the datastore.
	objects map[string]*object
	uids    int
	storage string
	// stored gets each change. The value of a deletion is nil.
	stored func(key string, value []byte)
	// effect is called before and after each write of a client.
	effect func()
	// started has what each pod has found in each claim.
	started []string
	// refused is the name of an object that a webhook rejects.
	refused string
}

var apiVersions = map[string]string{
	"Deployment": "apps/v1", "StatefulSet": "apps/v1", "ReplicaSet": "apps/v1", "Job": "batch/v1", "CronJob": "batch/v1",
	"ClusterRole": "rbac.authorization.k8s.io/v1", "Cache": "example.com/v1",
}

func keyOf(plural, namespace, name string) string {
	prefix := map[string]string{"services": "services/specs", "nodes": "minions", "caches": "example.com/caches"}[plural]
	return filepath.Join("/registry", cmp.Or(prefix, plural), namespace, name)
}

func key(o *object) string {
	return keyOf(strings.ToLower(o.GetKind())+"s", o.GetNamespace(), o.GetName())
}

// newObject takes the fields besides the name as JSON, without the outer braces.
func (k *kubernetes) newObject(kind, name, format string, args ...any) *object {
	o := &object{}
	must(k.t, json.Unmarshal(fmt.Appendf(nil, "{"+format+"}", args...), &o.Object))
	o.SetKind(kind)
	o.SetAPIVersion(cmp.Or(apiVersions[kind], "v1"))
	o.SetName(name)
	if !slices.Contains([]string{"Namespace", "Node", "PersistentVolume", "ClusterRole"}, kind) {
		o.SetNamespace("shop")
	}
	return o
}

func (k *kubernetes) add(kind, name, format string, args ...any) *object {
	return k.create(k.newObject(kind, name, format, args...))
}

func (k *kubernetes) create(o *object) *object {
	k.uids++
	o.SetUID(types.UID(fmt.Sprint("uid", k.uids)))
	k.put(o)
	return o
}

func (k *kubernetes) put(o *object) {
	k.uids++
	o.SetResourceVersion(fmt.Sprint(k.uids))
	value, err := o.MarshalJSON()
	must(k.t, err)
	k.objects[key(o)] = o
	k.stored(key(o), value)
}

func (k *kubernetes) get(plural, name string) *object {
	return cmp.Or(k.objects[keyOf(plural, "shop", name)], k.objects[keyOf(plural, "", name)])
}

func (k *kubernetes) all(kind string) (found []*object) {
	for _, key := range slices.Sorted(maps.Keys(k.objects)) {
		if o := k.objects[key]; o.GetKind() == kind || kind == "" {
			found = append(found, o)
		}
	}
	return found
}

func (k *kubernetes) remove(o *object) {
	delete(k.objects, key(o))
	k.stored(key(o), nil)
}

func (k *kubernetes) set(o *object, value any, field ...string) {
	must(k.t, unstructured.SetNestedField(o.Object, value, field...))
	k.put(o)
}

func text(o *object, field ...string) string {
	value, _, _ := unstructured.NestedString(o.Object, field...)
	return value
}

func ownedBy(owner *object) string {
	return fmt.Sprintf(`"ownerReferences": [{"apiVersion": %q, "kind": %q, "name": %q, "uid": %q, "controller": true}]`,
		owner.GetAPIVersion(), owner.GetKind(), owner.GetName(), owner.GetUID())
}

func mounts(claim string) string {
	return fmt.Sprintf(`"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": %q}}]`, claim)
}

// file returns the path of the one file in a claim's volume.
func (k *kubernetes) file(claim string) string {
	return filepath.Join(k.storage, text(k.get("persistentvolumeclaims", claim), "spec", "volumeName"), "file")
}

func (k *kubernetes) read(claim string) string {
	content, _ := os.ReadFile(k.file(claim)) // "" stands for an empty volume
	return string(content)
}

func (k *kubernetes) reconcile() {
	k.collectGarbage()
	for _, o := range k.all("Deployment") {
		volumes, _, _ := unstructured.NestedSlice(o.Object, "spec", "template", "spec", "volumes")
		if len(volumes) > 0 {
			k.addPod(o, text(&object{Object: volumes[0].(fields)}, "persistentVolumeClaim", "claimName"))
		}
	}
	for _, o := range k.all("StatefulSet") {
		claim := "data-" + o.GetName() + "-0"
		if k.get("persistentvolumeclaims", claim) == nil {
			k.add("PersistentVolumeClaim", claim, `"metadata": {%s}`, ownedBy(o))
		}
		k.addPod(o, claim)
	}

	for _, claim := range k.all("PersistentVolumeClaim") {
		k.bind(claim)
	}
	for _, pod := range k.all("Pod") {
		name := pod.GetLabels()["claim"]
		claim := k.get("persistentvolumeclaims", name)
		if claim == nil || text(claim, "status", "phase") != "Bound" || text(pod, "spec", "nodeName") != "" {
			continue
		}
		k.set(pod, "node1", "spec", "nodeName")
		k.started = append(k.started, name+"="+k.read(name))
		k3stest.WriteFiles(k.t, filepath.Dir(k.file(name)), map[string]string{"file": k.read(name) + "+written"})
	}
}

func (k *kubernetes) collectGarbage() {
	for _, o := range k.all("") {
		owner := string(cmp.Or(metav1.GetControllerOf(o), &metav1.OwnerReference{}).UID)
		if o.GetKind() == "PersistentVolume" && text(o, "spec", "persistentVolumeReclaimPolicy") == "Delete" {
			owner = text(o, "spec", "claimRef", "uid")
		}
		if owner != "" && !slices.ContainsFunc(k.all(""), func(o *object) bool { return string(o.GetUID()) == owner }) {
			k.remove(o)
			k.collectGarbage()
			return
		}
	}
}

func (k *kubernetes) addPod(owner *object, claim string) {
	if name := owner.GetName() + "-0"; k.get("pods", name) == nil {
		k.add("Pod", name, `"metadata": {"labels": {"claim": %q}, %s}, "spec": {%s}`, claim, ownedBy(owner), mounts(claim))
	}
}

func (k *kubernetes) bind(claim *object) {
	node := claim.GetAnnotations()[undelete.SelectedNodeAnnotation]
	if slices.ContainsFunc(k.all("Pod"), func(p *object) bool { return p.GetLabels()["claim"] == claim.GetName() }) {
		node = cmp.Or(node, "node1")
	}

	if text(claim, "spec", "volumeName") == "" {
		if node == "" {
			return
		}
		name := "pvc-" + string(claim.GetUID())
		must(k.t, os.MkdirAll(filepath.Join(k.storage, name), 0o777))
		k.add("PersistentVolume", name, `"spec": {"local": {"path": %q}, "persistentVolumeReclaimPolicy": "Delete",
			"claimRef": {"namespace": "shop", "name": %q, "uid": %q}, "nodeAffinity": {"required": {"nodeSelectorTerms": [
			{"matchExpressions": [{"key": %q, "operator": "In", "values": [%q]}]}]}}}`,
			filepath.Join(k.storage, name), claim.GetName(), claim.GetUID(), core.LabelHostname, node)
		k.set(claim, name, "spec", "volumeName")
	}

	pv, phase := k.get("persistentvolumes", text(claim, "spec", "volumeName")), "Lost"
	if pv != nil && text(pv, "spec", "claimRef", "uid") == "" {
		k.set(pv, string(claim.GetUID()), "spec", "claimRef", "uid")
	}
	if pv != nil && text(pv, "spec", "claimRef", "uid") == string(claim.GetUID()) {
		phase = "Bound"
	}
	if text(claim, "status", "phase") != phase {
		k.set(claim, phase, "status", "phase")
	}
}

func (k *kubernetes) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet {
		k.effect()
		defer k.effect()
		defer k.reconcile()
	}

	response := httptest.NewRecorder()
	response.Header().Set("Content-Type", "application/json")
	result, failure := k.serve(r)
	if failure != nil {
		failure.ErrStatus.Kind, failure.ErrStatus.APIVersion = "Status", "v1"
		response.WriteHeader(int(failure.ErrStatus.Code))
		result = failure.ErrStatus
	}
	must(k.t, json.NewEncoder(response).Encode(result))
	return response.Result(), nil
}

// CancelRequest is called when a killed request times out.
func (*kubernetes) CancelRequest(*http.Request) {}

func (k *kubernetes) serve(r *http.Request) (any, *apierrors.StatusError) {
	_, path, _ := strings.Cut(r.URL.Path, "/v1/")
	namespace := ""
	if rest, ok := strings.CutPrefix(path, "namespaces/shop/"); ok {
		namespace, path = "shop", rest
	}
	plural, name, _ := strings.Cut(path, "/")
	resource, o := schema.GroupResource{Resource: plural}, k.objects[keyOf(plural, namespace, name)]

	switch {
	case r.Method == http.MethodPost:
		o = &object{}
		must(k.t, json.NewDecoder(r.Body).Decode(o))
		return o, k.admit(resource, o)
	case name == "":
		return fields{"items": k.list(plural, r.URL.Query().Get("labelSelector"))}, nil
	case o == nil:
		return nil, apierrors.NewNotFound(resource, name)
	case r.Method == http.MethodDelete:
		k.remove(o)
	case r.Method == http.MethodPatch:
		var patch fields
		must(k.t, json.NewDecoder(r.Body).Decode(&patch))
		merge(o.Object, patch)
		k.put(o)
	}
	return o, nil
}

func (k *kubernetes) list(plural, selector string) (items []fields) {
	wanted, err := metav1.ParseToLabelSelector(selector)
	must(k.t, err)
	for _, o := range k.all("") {
		labels := map[string]string{}
		maps.Copy(labels, o.GetLabels())
		maps.Copy(labels, wanted.MatchLabels)
		if strings.HasPrefix(key(o), keyOf(plural, "", "")+"/") && maps.Equal(labels, o.GetLabels()) {
			item := maps.Clone(o.Object)
			delete(item, "kind")
			items = append(items, item)
		}
	}
	return items
}

func merge(into, patch fields) {
	for name, value := range patch {
		inner, isObject := value.(fields)
		existing, exists := into[name].(fields)
		switch {
		case value == nil:
			delete(into, name)
		case isObject && exists:
			merge(existing, inner)
		default:
			into[name] = value
		}
	}
}

func (k *kubernetes) admit(resource schema.GroupResource, o *object) *apierrors.StatusError {
	namespace := k.get("namespaces", o.GetNamespace())
	switch {
	case o.GetNamespace() != "" && namespace == nil:
		return apierrors.NewNotFound(schema.GroupResource{Resource: "namespaces"}, o.GetNamespace())
	case o.GetNamespace() != "" && namespace.GetDeletionTimestamp() != nil:
		return apierrors.NewForbidden(resource, o.GetName(), errors.New("the namespace is being terminated"))
	case o.GetName() == k.refused:
		return apierrors.NewForbidden(resource, o.GetName(), fmt.Errorf("a webhook dislikes %v", o.Object))
	case o.GetResourceVersion() != "":
		return apierrors.NewBadRequest("resourceVersion should not be set on objects to be created")
	case text(o, "spec", "clusterIP") != "":
		return apierrors.NewBadRequest("provided IP is already allocated")
	case k.objects[key(o)] != nil:
		return apierrors.NewAlreadyExists(resource, o.GetName())
	}

	o.SetManagedFields([]metav1.ManagedFieldsEntry{{Manager: "kineshim", Operation: metav1.ManagedFieldsOperationUpdate}})
	o.SetCreationTimestamp(metav1.NewTime(time.Now()))
	k.create(o)
	return nil
}
