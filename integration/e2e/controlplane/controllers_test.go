package controlplane

import (
	"context"
	"fmt"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"kineshim/testkit/wait"
)

// workWithin is how long controllers may take, once the previous leader's lease has expired.
const workWithin = 2 * time.Minute

var (
	deployments = schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: "deployments"}
	replicaSets = schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: "replicasets"}
	namespaces  = schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}
	secrets     = schema.GroupVersionResource{Version: "v1", Resource: "secrets"}
	widgets     = schema.GroupVersionResource{Group: "e2e.example", Version: "v1", Resource: "widgets"}
	definitions = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1",
		Resource: "customresourcedefinitions"}
)

const widgetDefinition = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.e2e.example}
spec:
  group: e2e.example
  scope: Namespaced
  names: {plural: widgets, singular: widget, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}
`

const deployment = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: %s, namespace: default}
spec:
  replicas: 2
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      containers: [{name: app, image: none}]
`

// apply creates an object from YAML, and retries while the API doesn't know its kind yet.
func (p *plane) apply(ctx context.Context, t *testing.T, kind schema.GroupVersionResource, yml string, args ...any) {
	t.Helper()
	o := &unstructured.Unstructured{}
	must(t, yaml.Unmarshal(fmt.Appendf(nil, yml, args...), &o.Object))
	api := p.client.Resource(kind).Namespace(o.GetNamespace())
	must(t, wait.Until(ctx, o.GetKind()+" "+o.GetName()+" is created", func() string {
		if _, err := api.Create(ctx, o, metav1.CreateOptions{}); err != nil {
			return err.Error()
		}
		return ""
	}))
}

// checkControllers scales a Deployment, deletes another one, and deletes a namespace with objects in
// it. Pods must appear and disappear.
func (p *plane) checkControllers(ctx context.Context, t *testing.T, replicas int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, workWithin)
	defer cancel()
	_, err := p.client.Resource(deployments).Namespace("default").Patch(ctx, "web", types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas), metav1.PatchOptions{})
	must(t, err)
	p.waitPods(ctx, t, "web", replicas)

	p.apply(ctx, t, deployments, deployment, "brief")
	p.waitPods(ctx, t, "brief", 2)
	must(t, p.client.Resource(deployments).Namespace("default").Delete(ctx, "brief", metav1.DeleteOptions{}))
	p.waitPods(ctx, t, "brief", 0)

	p.apply(ctx, t, namespaces, "{apiVersion: v1, kind: Namespace, metadata: {name: brief}}")
	p.apply(ctx, t, widgets, "{apiVersion: e2e.example/v1, kind: Widget, metadata: {name: w, namespace: brief}}")
	must(t, p.client.Resource(namespaces).Delete(ctx, "brief", metav1.DeleteOptions{}))
	must(t, wait.Until(ctx, "a deleted namespace is gone", func() string {
		_, err := p.client.Resource(namespaces).Get(ctx, "brief", metav1.GetOptions{})
		if !apierrors.IsNotFound(err) {
			return fmt.Sprintf("it is there, or %v", err)
		}
		return ""
	}))
}

// waitPods waits until an app has that many pods, all running, and a ReplicaSet unless there are none.
func (p *plane) waitPods(ctx context.Context, t *testing.T, app string, want int) {
	t.Helper()
	selected := metav1.ListOptions{LabelSelector: "app=" + app}
	err := wait.Until(ctx, fmt.Sprintf("%s has %d pods", app, want), func() string {
		sets, err := p.client.Resource(replicaSets).Namespace("default").List(ctx, selected)
		if err != nil {
			return err.Error()
		}
		list, err := p.client.Resource(pods).Namespace("default").List(ctx, selected)
		if err != nil {
			return err.Error()
		}
		running := 0
		for _, pod := range list.Items {
			phase, _, _ := unstructured.NestedString(pod.Object, "status", "phase")
			if phase == "Running" && pod.GetDeletionTimestamp() == nil {
				running++
			}
		}
		if running != want || len(list.Items) != want || (len(sets.Items) > 0) != (want > 0) {
			return fmt.Sprintf("%d ReplicaSets, %d pods, %d of them running", len(sets.Items), len(list.Items), running)
		}
		return ""
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, p.endOfLog("kube-controller-manager"))
	}
}

// checkLeases waits until all nodes have renewed their leases.
func (p *plane) checkLeases(ctx context.Context, t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, workWithin)
	defer cancel()
	since := time.Now()
	for _, name := range nodeNames {
		must(t, wait.Until(ctx, "the lease of "+name+" is renewed", func() string {
			lease, err := p.client.Resource(leases).Namespace(nodeLeases).Get(ctx, name, metav1.GetOptions{})
			if err != nil {
				return err.Error()
			}
			renewed, _, _ := unstructured.NestedString(lease.Object, "spec", "renewTime")
			if at, err := time.Parse(time.RFC3339, renewed); err != nil || !at.After(since) {
				return renewed
			}
			return ""
		}))
	}
}

// checkEvents waits until the existing events have expired, while new ones arrive.
func (p *plane) checkEvents(ctx context.Context, t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 2*eventTTL+workWithin)
	defer cancel()
	list := func() map[types.UID]bool {
		uids := map[types.UID]bool{}
		found, err := p.client.Resource(events).List(ctx, metav1.ListOptions{})
		must(t, err)
		for _, e := range found.Items {
			uids[e.GetUID()] = true
		}
		return uids
	}
	old := list()
	if len(old) == 0 {
		t.Fatal("there are no events")
	}
	must(t, wait.Until(ctx, "events expire", func() string {
		left, now := 0, list()
		for uid := range now {
			if old[uid] {
				left++
			}
		}
		if left > 0 || len(now) == 0 {
			return fmt.Sprintf("%d of %d are left, among %d", left, len(old), len(now))
		}
		return ""
	}))
}
