package refill

import (
	"context"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/backup/undelete"
	"kineshim/workloads/kube"
)

// API implements undelete.API. The folder backup may not import the client.
type API struct{ Kube *kube.Client }

// Get implements undelete.API.
func (a API) Get(ctx context.Context, r undelete.Resource, name string) (*unstructured.Unstructured, error) {
	return kube.Get[unstructured.Unstructured](ctx, a.Kube, kube.Resource(r), name)
}

// List implements undelete.API.
func (a API) List(ctx context.Context, r undelete.Resource, labels string) (all []unstructured.Unstructured, _ error) {
	// A list's items have no kind, without which they can't be decoded as Unstructured.
	items, err := kube.List[map[string]any](ctx, a.Kube, kube.Resource(r), kube.Selector{Labels: labels})
	for _, item := range items {
		all = append(all, unstructured.Unstructured{Object: item})
	}
	return all, err
}

// Create implements undelete.API.
func (a API) Create(ctx context.Context, r undelete.Resource, object *unstructured.Unstructured) error {
	return a.Kube.Create(ctx, kube.Resource(r), "", object)
}

// Patch implements undelete.API.
func (a API) Patch(ctx context.Context, r undelete.Resource, name string, patch any) error {
	return a.Kube.Patch(ctx, kube.Resource(r), name, types.MergePatchType, patch)
}
