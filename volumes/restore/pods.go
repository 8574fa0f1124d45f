package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/volumes"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// isOff is false for a node whose kubelet can stop pods, and an error for a silent one without proof.
// Deleting a Node is the operator's word that it is gone, as it is for Kubernetes.
func (r Restorer) isOff(ctx context.Context, name string) (bool, error) {
	switch node, err := kube.Get[core.Node](ctx, r.Kube, kube.Nodes, name); {
	case apierrors.IsNotFound(err):
		return true, nil
	case err != nil || name == r.Host.Server || rules.Ready(node):
		return false, err
	}
	if err := r.RequireOff(ctx, name); err != nil {
		return false, noProofError{err}
	}
	return true, nil
}

// podsToStop returns the pods that may have the volume mounted, or why they can't be stopped.
func (r Restorer) podsToStop(ctx context.Context, it *Item) (stop []core.Pod, err error) {
	off, err := r.isOff(ctx, it.Server)
	if err != nil {
		return nil, err
	}
	pods, err := it.Pods(ctx, r.Kube)
	for _, p := range slices.DeleteFunc(pods, volumes.Finished) {
		owner := metav1.GetControllerOf(&p)
		restartable := owner != nil && (owner.Kind != "Job" || off || it.outage != nil || p.Status.Phase == core.PodPending)
		switch {
		case p.Spec.NodeName == "":
		case restartable || p.DeletionTimestamp != nil:
			stop = append(stop, p)
		case p.Spec.NodeName != r.Host.Server || !it.Here.Blocked: // otherwise it is waiting for the files
			return nil, fmt.Errorf("pod %s uses %s, and might not be started again. Wait until it has finished, or "+
				"save its manifest and run: kubectl -n %s delete pod %[1]s --wait=false", p.Name, it.Ref(), p.Namespace)
		}
	}
	return stop, err
}

// stopPods deletes the pods that exist once the PV is gone, and waits for them. Later ones can't mount it.
func (r Restorer) stopPods(ctx context.Context, it *Item) error {
	pods, err := r.podsToStop(ctx, it)
	if err != nil {
		return err
	}
	timeout := reactTimeout
	for _, p := range pods {
		fmt.Fprintf(r.Out, "Stopping pod %s/%s on %s.\n", p.Namespace, p.Name, p.Spec.NodeName)
		if grace := p.Spec.TerminationGracePeriodSeconds; grace != nil {
			timeout = max(timeout, reactTimeout+time.Duration(*grace)*time.Second)
		}
	}
	return r.await(ctx, timeout, "its pods to stop", func() (bool, error) {
		left, err := it.Pods(ctx, r.Kube)
		left = slices.DeleteFunc(left, func(p core.Pod) bool {
			return volumes.Finished(p) || !slices.ContainsFunc(pods, func(old core.Pod) bool { return old.UID == p.UID })
		})
		for _, p := range left {
			if err := r.deletePod(ctx, p); err != nil {
				return false, err
			}
		}
		return len(left) == 0, err
	})
}

func (r Restorer) deletePod(ctx context.Context, p core.Pod) error {
	options := metav1.NewPreconditionDeleteOptions(string(p.UID))
	switch off, err := r.isOff(ctx, p.Spec.NodeName); {
	case off:
		options.GracePeriodSeconds = new(int64)
	case err != nil || p.DeletionTimestamp != nil:
		return err
	}
	err := r.Kube.Delete(ctx, kube.Pods.In(p.Namespace), p.Name, *options)
	if apierrors.IsConflict(err) { // its replacement has the name
		return nil
	}
	return ignoreNotFound(err)
}
