package controlplane

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/testkit/wait"
)

const (
	nodeLeases = "kube-node-lease"
	// renewEvery is how often nodes renew their leases: more often than kubelets, every 10 s.
	renewEvery = 2 * time.Second
)

var (
	nodes  = schema.GroupVersionResource{Version: "v1", Resource: "nodes"}
	pods   = schema.GroupVersionResource{Version: "v1", Resource: "pods"}
	events = schema.GroupVersionResource{Version: "v1", Resource: "events"}
	leases = schema.GroupVersionResource{Group: "coordination.k8s.io", Version: "v1", Resource: "leases"}
)

var nodeNames = []string{"server-a", "server-b"}

// kubelets simulate the API calls of two kubelets, and run nothing.
type kubelets struct {
	p       *plane
	stop    context.CancelFunc
	running sync.WaitGroup
}

func startKubelets(t *testing.T, p *plane) *kubelets {
	ctx, stop := context.WithCancel(context.Background())
	k := &kubelets{p: p, stop: stop}
	for _, name := range nodeNames {
		k.running.Go(func() {
			for wait.For(ctx, 0) {
				k.beat(ctx, name)
				wait.For(ctx, renewEvery)
			}
		})
	}
	k.running.Go(func() {
		for wait.For(ctx, loadPause) {
			k.runPods(ctx)
		}
	})
	t.Cleanup(k.halt)
	return k
}

func (k *kubelets) halt() {
	k.stop()
	k.running.Wait()
}

// beat registers the node if it is new, renews its lease, and reports an event. Failures are
// retried at the next heartbeat, as kubelets do.
func (k *kubelets) beat(ctx context.Context, name string) {
	now := time.Now().UTC()
	ready := map[string]any{"type": "Ready", "status": "True", "lastHeartbeatTime": now.Format(time.RFC3339)}
	room := map[string]any{"cpu": "8", "memory": "16Gi", "pods": "110"}
	node := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "v1", "kind": "Node", "metadata": map[string]any{"name": name},
		"status": map[string]any{"conditions": []any{ready}, "capacity": room, "allocatable": room},
	}}
	if _, err := k.p.client.Resource(nodes).Get(ctx, name, metav1.GetOptions{}); apierrors.IsNotFound(err) {
		_, _ = k.p.client.Resource(nodes).Create(ctx, node, metav1.CreateOptions{})
	}
	lease := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": map[string]any{"name": name},
		"spec": map[string]any{
			"holderIdentity": name, "leaseDurationSeconds": int64(40), "renewTime": now.Format(metav1.RFC3339Micro),
		},
	}}
	api := k.p.client.Resource(leases).Namespace(nodeLeases)
	renewal, _ := lease.MarshalJSON() // it can't fail
	if _, err := api.Patch(ctx, name, types.MergePatchType, renewal, metav1.PatchOptions{}); apierrors.IsNotFound(err) {
		_, _ = api.Create(ctx, lease, metav1.CreateOptions{})
	}
	event := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "v1", "kind": "Event", "metadata": map[string]any{"name": fmt.Sprintf("%s.%d", name, now.UnixNano())},
		"involvedObject": map[string]any{"kind": "Node", "name": name}, "reason": "Beat", "type": "Normal",
	}}
	_, _ = k.p.client.Resource(events).Namespace("default").Create(ctx, event, metav1.CreateOptions{})
}

// runPods reports each pod that was scheduled as ready, and removes those that are to be deleted.
func (k *kubelets) runPods(ctx context.Context) {
	list, err := k.p.client.Resource(pods).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return
	}
	for _, pod := range list.Items {
		api := k.p.client.Resource(pods).Namespace(pod.GetNamespace())
		node, _, _ := unstructured.NestedString(pod.Object, "spec", "nodeName")
		phase, _, _ := unstructured.NestedString(pod.Object, "status", "phase")
		switch {
		case node == "":
		case pod.GetDeletionTimestamp() != nil:
			now := int64(0)
			_ = api.Delete(ctx, pod.GetName(), metav1.DeleteOptions{GracePeriodSeconds: &now})
		case phase != "Running":
			running := []byte(`{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}`)
			_, _ = api.Patch(ctx, pod.GetName(), types.MergePatchType, running, metav1.PatchOptions{}, "status")
		}
	}
}
