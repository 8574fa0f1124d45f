package workloads

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// StayAtShutdown returns the pods that a shutdown of the server wouldn't move. It changes nothing.
func StayAtShutdown(ctx context.Context, client *kube.Client, server string) ([]rules.Fate, error) {
	c, err := Snapshot(ctx, client)
	if err != nil {
		return nil, err
	}
	node := c.Server(server)
	if node == nil {
		return nil, fmt.Errorf("%s has no Node in Kubernetes", server)
	}

	all := c.AtShutdown(node)
	evictor := mover{api: &api{Client: client}}
	for i, fate := range all {
		if fate.Stays != "" {
			continue
		}

		switch err := evictor.requestEviction(ctx, fate.Pod, metav1.DeleteOptions{DryRun: []string{metav1.DryRunAll}}); {
		case apierrors.IsTooManyRequests(err):
			all[i].Stays = "its PodDisruptionBudget allows no eviction"
		case err != nil && !apierrors.IsNotFound(err):
			return nil, err
		}
	}
	return slices.DeleteFunc(all, func(fate rules.Fate) bool { return fate.Stays == "" }), nil
}
