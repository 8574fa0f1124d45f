// Package optin reads the objects from which claims inherit the annotation kineshim/recover.
package optin

import (
	"context"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// controllers has each kind before the one that owns it.
var controllers = []struct{ kind, api, plural string }{
	{"ReplicaSet", "/apis/apps/v1", "replicasets"},
	{"Deployment", "/apis/apps/v1", "deployments"},
	{"StatefulSet", "/apis/apps/v1", "statefulsets"},
	{"DaemonSet", "/apis/apps/v1", "daemonsets"},
	{"Job", "/apis/batch/v1", "jobs"},
	{"CronJob", "/apis/batch/v1", "cronjobs"},
}

// Read adds what DefaultOptIn needs to a snapshot that no rule has seen yet. It needs the admin's rights.
// After an error, the snapshot has neither Namespaces nor Controllers.
func Read(ctx context.Context, admin *kube.Client, c *rules.Cluster) (err error) {
	// Objects are listed before their owners, so that a new one's owner isn't missed.
	if c.Pods == nil {
		if c.Pods, err = list[core.Pod](ctx, admin, kube.Pods); err != nil {
			return err
		}
	}

	var all []rules.Controller
	for _, k := range controllers {
		found, err := list[rules.Controller](ctx, admin, kube.Resource{API: k.api, Plural: k.plural})
		if err != nil {
			return err
		}
		for _, one := range found {
			one.Kind = k.kind // the items of a list have none
			all = append(all, one)
		}
	}

	if c.Namespaces, err = list[core.Namespace](ctx, admin, kube.Namespaces); err != nil {
		return err
	}
	c.Controllers = all
	return nil
}

// list finds no objects of a kind that the API server doesn't serve.
func list[T any](ctx context.Context, admin *kube.Client, r kube.Resource) ([]T, error) {
	all, err := kube.List[T](ctx, admin, r, kube.Selector{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return all, err
}
