// Package hold keeps Kubernetes from replacing the pods that write files when their server fails. It
// changes their tolerations, which the daemon's service account may not do, so it needs an admin's client.
package hold

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"reflect"
	"strings"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/internal/timers"
	"kineshim/workloads"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// cancelLag lets Kubernetes' controller see a pod without limits. It reads only a pod's latest version.
const cancelLag = 2 * time.Second

// Refusal is a pod that could not be held.
type Refusal struct {
	// Pod is namespace/name.
	Pod string
	Err error
}

// Apply holds the servers' pods that must wait, and releases those that no longer must. Both servers may
// run it at once. One pod's refusal doesn't affect the others.
func Apply(ctx context.Context, admin *kube.Client) ([]Refusal, error) {
	c, err := workloads.Snapshot(ctx, admin)
	if err != nil {
		return nil, err
	}

	h := holder{admin: admin, templates: map[types.UID]*core.PodSpec{}}
	nodes := byName(c.Nodes)
	for i := range c.Pods {
		p := &c.Pods[i]
		if n := nodes[p.Spec.NodeName]; n != nil && isLive(p) {
			h.note(p, h.adjust(ctx, c, p, n))
		}
	}

	if err := h.catchUp(ctx); err != nil {
		return nil, err
	}
	return h.refusals, ctx.Err()
}

// holder is one run of Apply.
type holder struct {
	admin *kube.Client
	// templates are by the UID of the pods' controller; nil: it has none that we know.
	templates map[types.UID]*core.PodSpec
	// extended are the pods that this run has held on a Node without a taint.
	extended []heldPod
	refusals []Refusal
}

type heldPod struct {
	*core.Pod
	original rules.Limits
}

func (h *holder) note(p *core.Pod, err error) {
	if err != nil {
		h.refusals = append(h.refusals, Refusal{p.Namespace + "/" + p.Name, err})
	}
}

func (h *holder) adjust(ctx context.Context, c *rules.Cluster, p *core.Pod, n *core.Node) error {
	isServer := n.Annotations[rules.ServerAnnotation] != ""
	original := rules.HeldLimits(p)
	if !isServer || !c.MustWait(p) {
		if original == nil || rules.Evicting(n) { // a replaced server's old Node keeps its pods until it is deleted
			return nil
		}
		return release(ctx, h.admin, p)
	}

	if original == nil {
		template, err := h.templateOf(ctx, p)
		if err != nil {
			return err
		}
		original = rules.DefaultLimits(p, template)
	}

	wanted := rules.HeldTolerations(p, original, rules.Evicting(n))
	if reflect.DeepEqual(wanted, p.Spec.Tolerations) {
		return nil
	}
	if !rules.Evicting(n) {
		h.extended = append(h.extended, heldPod{p, original}) // also if the patch fails, which may have been applied
	}
	return patch(ctx, h.admin, p, wanted, original)
}

// catchUp covers a taint that has arrived between the snapshot and a patch. Kubernetes has then scheduled
// the eviction with the original limit, and no later run could tell.
func (h *holder) catchUp(ctx context.Context) error {
	if len(h.extended) == 0 {
		return nil
	}
	all, err := kube.List[core.Node](ctx, h.admin, kube.Nodes, kube.Selector{})
	if err != nil {
		return err
	}

	nodes := byName(all)
	for _, p := range h.extended {
		if n := nodes[p.Spec.NodeName]; n != nil && rules.Evicting(n) {
			h.note(p.Pod, patch(ctx, h.admin, p.Pod, rules.UnlimitedTolerations(p.Pod, p.original), p.original))
		}
	}
	return nil
}

// controllerAPIs has the kinds of controllers that have a pod template, by API version and kind.
var controllerAPIs = map[string]string{
	"apps/v1/ReplicaSet": "/apis/apps/v1", "apps/v1/StatefulSet": "/apis/apps/v1", "batch/v1/Job": "/apis/batch/v1",
	"v1/ReplicationController": "/api/v1",
}

// templateOf returns nil if the pod has no controller with a known template.
func (h *holder) templateOf(ctx context.Context, p *core.Pod) (*core.PodSpec, error) {
	owner := metav1.GetControllerOf(p)
	if owner == nil {
		return nil, nil
	}
	api, known := controllerAPIs[path.Join(owner.APIVersion, owner.Kind)]
	if template, cached := h.templates[owner.UID]; cached || !known {
		return template, nil
	}

	type controller struct {
		Spec struct{ Template core.PodTemplateSpec }
	}
	resource := kube.Resource{API: api, Plural: strings.ToLower(owner.Kind) + "s", Namespace: p.Namespace}
	found, err := kube.Get[controller](ctx, h.admin, resource, owner.Name)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	h.templates[owner.UID] = &found.Spec.Template.Spec
	return h.templates[owner.UID], nil
}

// Release gives all held pods their original limits back.
func Release(ctx context.Context, admin *kube.Client) error {
	pods, err := kube.List[core.Pod](ctx, admin, kube.Pods, kube.Selector{})
	if err != nil {
		return err
	}

	var held []*core.Pod
	for i := range pods {
		if p := &pods[i]; rules.HeldLimits(p) != nil && isLive(p) {
			held = append(held, p)
		}
	}
	if len(held) == 0 {
		return nil
	}

	errs := []error{cancelEvictions(ctx, admin, held)}
	for _, p := range held {
		errs = append(errs, release(ctx, admin, p))
	}
	return errors.Join(errs...)
}

// cancelEvictions makes Kubernetes forget that it would evict a failed Node's held pods in ten years. It
// would ignore their original limits otherwise.
func cancelEvictions(ctx context.Context, admin *kube.Client, held []*core.Pod) error {
	all, err := kube.List[core.Node](ctx, admin, kube.Nodes, kube.Selector{})
	if err != nil {
		return err
	}

	var results []error
	nodes := byName(all)
	for _, p := range held {
		if n := nodes[p.Spec.NodeName]; n != nil && rules.Evicting(n) {
			original := rules.HeldLimits(p)
			results = append(results, patch(ctx, admin, p, rules.UnlimitedTolerations(p, original), original))
		}
	}

	if len(results) > 0 {
		timers.Sleep(ctx, cancelLag)
	}
	return errors.Join(results...)
}

func release(ctx context.Context, admin *kube.Client, p *core.Pod) error {
	return patch(ctx, admin, p, rules.ReleasedTolerations(p, rules.HeldLimits(p)), nil)
}

// patch sets a pod's tolerations and its mark together. A nil original removes the mark. The UID keeps the
// patch from a successor with the same name.
func patch(ctx context.Context, admin *kube.Client, p *core.Pod, to []core.Toleration, original rules.Limits) error {
	var mark *string
	if original != nil {
		encoded, err := json.Marshal(original)
		if err != nil {
			return fmt.Errorf("encode the limits of pod %s: %w", p.Name, err)
		}
		mark = new(string(encoded))
	}

	type fields = map[string]any
	err := admin.Patch(ctx, kube.Pods.In(p.Namespace), p.Name, types.MergePatchType, fields{
		"metadata": fields{"uid": p.UID, "annotations": fields{rules.HeldAnnotation: mark}},
		"spec":     fields{"tolerations": to},
	})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// isLive is false for a pod that has finished, or whose controller is replacing it already.
func isLive(p *core.Pod) bool {
	return p.DeletionTimestamp == nil && p.Status.Phase != core.PodSucceeded && p.Status.Phase != core.PodFailed
}

func byName(nodes []core.Node) map[string]*core.Node {
	all := map[string]*core.Node{}
	for i, n := range nodes {
		all[n.Name] = &nodes[i]
	}
	return all
}
