package undelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const (
	// SelectedNodeAnnotation is what the scheduler sets to have a volume provisioned. So no pod is needed.
	SelectedNodeAnnotation = "volume.kubernetes.io/selected-node"
	// ownManager is the field manager that Kubernetes derives from our user agent.
	ownManager = "kineshim"
)

// StoppedError lists the objects that need the operator.
type StoppedError struct {
	// Objects are arguments for Request.Without.
	Objects []string
	reasons []string
	// held counts the workloads that wait for them.
	held int
}

func (e *StoppedError) Error() string {
	title := "not everything is back:"
	if e.held > 0 {
		title = "stopped before the workloads:"
	}
	return title + "\n  " + strings.Join(e.reasons, "\n  ")
}

// stopped returns nil if there is no obstacle.
func (p *Plan) stopped() *StoppedError {
	e := &StoppedError{}
	passiveObstacle := false
	for _, it := range p.items {
		if it.Obstacle != "" {
			e.Objects = append(e.Objects, it.String())
			e.reasons = append(e.reasons, it.String()+": "+it.Obstacle)
			passiveObstacle = passiveObstacle || phase(it.Object) == passive
		} else if passiveObstacle && it.missing() && phase(it.Object) == starting {
			e.held++
		}
	}
	if len(e.Objects) == 0 {
		return nil
	}
	return e
}

// Run carries out the plan. After an error or a crash, a new plan for the same objects finishes it.
func (p *Plan) Run(ctx context.Context, out io.Writer) error {
	if err := p.createAll(ctx, passive, out); err != nil {
		return err
	}
	if err := p.fillClaims(ctx); err != nil {
		return err
	}

	for _, next := range []int{starting, intercepting} {
		if stop := p.stopped(); stop != nil {
			return stop
		}
		if err := p.createAll(ctx, next, out); err != nil {
			return err
		}
	}
	if stop := p.stopped(); stop != nil {
		return stop
	}
	return nil
}

func (p *Plan) createAll(ctx context.Context, current int, out io.Writer) error {
	for _, it := range p.items {
		if phase(it.Object) != current {
			continue
		}

		// An object that Kubernetes refuses needn't hold up the others of its phase.
		var refusal apierrors.APIStatus
		switch err := p.complete(ctx, it, out); {
		case err == nil:
		case !errors.As(err, &refusal):
			return err
		case isSecret(it.Object): // a webhook's message may quote the values
			it.Obstacle = fmt.Sprintf("Kubernetes has refused it (%d %s)", refusal.Status().Code, refusal.Status().Reason)
		default:
			it.Obstacle = "Kubernetes has refused it: " + refusal.Status().Message
		}
	}
	return nil
}

func (p *Plan) complete(ctx context.Context, it *item, out io.Writer) error {
	if it.missing() {
		if err := p.create(ctx, it, out); err != nil {
			return err
		}
	}
	if it.lacksManagers() {
		return p.restoreManagers(ctx, it)
	}
	return nil
}

func (p *Plan) create(ctx context.Context, it *item, out io.Writer) error {
	object, err := it.manifest()
	if err != nil {
		return err
	}

	switch err := p.API.Create(ctx, resourceOf(it.Object), object); {
	case err == nil:
		fmt.Fprintf(out, "Created %s.\n", it)
		if !isClaim(it.Object) && !it.wasApplied() { // no later step needs what the server has added
			it.live = object
			return nil
		}
	case apierrors.IsAlreadyExists(err):
		fmt.Fprintf(out, "%s has been created meanwhile, and stays as it is. "+
			"shimctl backup show prints the earlier one.\n", it)
	default:
		return err
	}

	it.live, err = p.API.Get(ctx, resourceOf(it.Object), it.Name())
	return err
}

// manifest has no owner references, because the garbage collector would delete an object whose owners'
// UIDs are gone. A StatefulSet adopts its claims again.
func (it *item) manifest() (*unstructured.Unstructured, error) {
	annotations := map[string]string{
		OriginAnnotation:       string(it.Stored().GetUID()),
		SelectedNodeAnnotation: it.Node,
		// With it, the next kubectl apply still removes the fields that its file no longer has.
		core.LastAppliedConfigAnnotation: it.Stored().GetAnnotations()[core.LastAppliedConfigAnnotation],
	}

	object := it.Clean()
	for key, value := range annotations {
		if value == "" {
			continue
		}
		if err := unstructured.SetNestedField(object.Object, value, "metadata", "annotations", key); err != nil {
			return nil, err
		}
	}
	if it.Volume == "" {
		return object, nil
	}
	return object, unstructured.SetNestedField(object.Object, it.Volume, "spec", "volumeName")
}

func isOwn(m metav1.ManagedFieldsEntry) bool {
	return m.Manager == ownManager && m.Operation == metav1.ManagedFieldsOperationUpdate
}

// wasApplied reports whether a tool has applied the object on the server side, as Helm 4 does.
func (it *item) wasApplied() bool {
	return slices.ContainsFunc(it.Stored().GetManagedFields(), func(m metav1.ManagedFieldsEntry) bool {
		return m.Operation == metav1.ManagedFieldsOperationApply && m.Subresource == ""
	})
}

// lacksManagers reports whether we own that tool's fields. Its next upgrade would fail with a conflict.
func (it *item) lacksManagers() bool {
	return it.ours() && !it.leftOut && it.wasApplied() && slices.ContainsFunc(it.live.GetManagedFields(), isOwn)
}

// restoreManagers completes our own creation, which can't name the fields' managers.
func (p *Plan) restoreManagers(ctx context.Context, it *item) error {
	managers := slices.DeleteFunc(it.Stored().GetManagedFields(), isOwn)
	return p.API.Patch(ctx, resourceOf(it.Object), it.Name(), map[string]any{
		"metadata": map[string]any{"uid": it.live.GetUID(), "managedFields": managers},
	})
}

// fillClaims restores the files that the plan has announced. Then it judges all claims again, because a
// download can take hours, and workloads may only start if none has an obstacle.
func (p *Plan) fillClaims(ctx context.Context) error {
	claims := slices.DeleteFunc(slices.Clone(p.items), func(it *item) bool {
		return !isClaim(it.Object) || it.Obstacle != "" || it.leftOut
	})

	for _, it := range claims {
		if it.Node == "" {
			continue
		}
		claim, err := it.claim()
		if err != nil {
			return err
		}
		if err := p.Files.Restore(ctx, claim); ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		} else if err != nil {
			it.Obstacle = strings.ReplaceAll(err.Error(), "\n", "\n    ")
		}
	}

	for _, it := range claims {
		if it.Obstacle != "" {
			continue
		}
		if err := p.inspect(ctx, it); err != nil {
			return err
		}
		if it.missing() || (it.Obstacle == "" && it.Node != "") {
			it.Obstacle = "it has been changed or deleted meanwhile"
		}
	}
	return nil
}
