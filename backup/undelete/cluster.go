package undelete

import (
	"context"
	"fmt"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"kineshim/backup/manifest"
)

// Resource is a kind of object in a namespace, if it has one. API is a path, such as /apis/apps/v1.
type Resource struct{ API, Plural, Namespace string }

// API is Kubernetes. The functions of k8s.io/apimachinery/pkg/api/errors classify its errors.
type API interface {
	Get(ctx context.Context, r Resource, name string) (*unstructured.Unstructured, error)
	List(ctx context.Context, r Resource, labelSelector string) ([]unstructured.Unstructured, error)
	Create(ctx context.Context, r Resource, object *unstructured.Unstructured) error
	// Patch takes a JSON merge patch.
	Patch(ctx context.Context, r Resource, name string, patch any) error
}

// Files gives claims their files.
type Files interface {
	// Judge changes nothing.
	Judge(context.Context, Claim) (Verdict, error)
	// Restore carries out a Verdict that has a Node, once the claim exists.
	Restore(context.Context, Claim) error
}

// Claim is a deleted claim, and the one that has its name now.
type Claim struct {
	Deleted *core.PersistentVolumeClaim
	// Live is nil if there is none. Ours means that an undelete has created it from Deleted.
	Live *core.PersistentVolumeClaim
	Ours bool
}

// Verdict says what a claim needs before pods may use it. With an empty Obstacle and Node, it only has to
// exist.
type Verdict struct {
	// Obstacle says why it can't get its files, and what to do. Source says where they come from.
	Obstacle, Source string
	// Node is set while its files have yet to be restored, on that Node.
	Node string
	// Volume is a PersistentVolume that still has the files.
	Volume string
}

func resourceOf(o manifest.Object) Resource {
	r := Resource{API: "/api/v1", Plural: o.Resource(), Namespace: o.Namespace()}
	if o.Stored() != nil && o.Stored().GroupVersionKind().Group != "" {
		r.API = "/apis/" + o.Stored().GetAPIVersion()
	}
	return r
}

// find returns nil if the object doesn't exist.
func find(ctx context.Context, api API, r Resource, name string) (*unstructured.Unstructured, error) {
	live, err := api.Get(ctx, r, name)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return live, err
}

func toClaim(u *unstructured.Unstructured) (*core.PersistentVolumeClaim, error) {
	if u == nil {
		return nil, nil
	}
	claim := &core.PersistentVolumeClaim{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, claim); err != nil {
		return nil, fmt.Errorf("read the claim %s: %w", u.GetName(), err)
	}
	return claim, nil
}
