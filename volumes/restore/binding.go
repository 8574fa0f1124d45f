package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/internal/timers"
	"kineshim/volumes"
	"kineshim/workloads/kube"
)

const (
	// replacesAnnotation on a PV has the UID of the one that a restore has replaced.
	replacesAnnotation = "kineshim/replaces"
	// provisionerNodeAnnotation tells local-path-provisioner where to delete the directory.
	provisionerNodeAnnotation = "local.path.provisioner/selected-node"
	// syncEvery limits how often volumes.SyncAnnotation is set: see requestSync.
	syncEvery = time.Second

	// reactTimeout covers the election of a new controller manager, and a kubelet's cleanup.
	reactTimeout = 90 * time.Second
)

type fields = map[string]any

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// retain keeps the provisioner from deleting the directory with its PV.
func (r Restorer) retain(ctx context.Context, it *Item) error {
	return ignoreNotFound(r.Kube.Patch(ctx, volumes.PersistentVolumes, it.PV.Name, types.MergePatchType, fields{
		"metadata": fields{"uid": it.PV.UID},
		"spec":     fields{"persistentVolumeReclaimPolicy": core.PersistentVolumeReclaimRetain},
	}))
}

// unbind deletes the PV. Without it, no pod that uses the claim is scheduled or mounted, whoever creates it.
func (r Restorer) unbind(ctx context.Context, it *Item) error {
	name, uid := it.PV.Name, it.PV.UID
	err := r.Kube.Delete(ctx, volumes.PersistentVolumes, name, *metav1.NewPreconditionDeleteOptions(string(uid)))
	if err == nil { // last, or Kubernetes would add its finalizer again
		err = r.Kube.Patch(ctx, volumes.PersistentVolumes, name, types.MergePatchType,
			fields{"metadata": fields{"uid": uid, "finalizers": nil}})
	}
	if ignoreNotFound(err) != nil {
		return err
	}
	return r.awaitPhase(ctx, it, core.ClaimLost)
}

// bind creates the PV again, on this server. Its claimRef still has the claim's UID, so Kubernetes binds it.
func (o *operation) bind(ctx context.Context, it *Item) error {
	node := o.plan.node
	old := it.PV.DeepCopy()
	pv := core.PersistentVolume{TypeMeta: old.TypeMeta, Spec: old.Spec,
		Name: old.Name, Labels: old.Labels, Annotations: old.Annotations}
	metav1.SetMetaDataAnnotation(&pv.ObjectMeta, replacesAnnotation, string(old.UID))
	if pv.Annotations[provisionerNodeAnnotation] != "" {
		pv.Annotations[provisionerNodeAnnotation] = node.Name
	}
	if it.Server != node.Name {
		pv.Spec.NodeAffinity.Required.NodeSelectorTerms = []core.NodeSelectorTerm{{
			MatchExpressions: []core.NodeSelectorRequirement{{Key: core.LabelHostname, Operator: core.NodeSelectorOpIn,
				Values: []string{cmp.Or(node.Labels[core.LabelHostname], node.Name)}}},
		}}
	}
	return o.Kube.Create(ctx, volumes.PersistentVolumes, "", pv)
}

func (r Restorer) claim(ctx context.Context, it *Item) (*core.PersistentVolumeClaim, error) {
	c, err := kube.Get[core.PersistentVolumeClaim](ctx, r.Kube, volumes.Claims.In(it.Namespace), it.Name)
	if apierrors.IsNotFound(err) || err == nil && (c.UID != it.PVC.UID || c.DeletionTimestamp != nil) {
		return nil, errors.New("the claim has been deleted meanwhile")
	}
	return c, err
}

// requireUnchanged checks that the claim still exists, and that its PV is absent or has this UID.
func (r Restorer) requireUnchanged(ctx context.Context, it *Item, uid types.UID) error {
	if _, err := r.claim(ctx, it); err != nil {
		return err
	}
	pv, err := kube.Get[core.PersistentVolume](ctx, r.Kube, volumes.PersistentVolumes, it.PV.Name)
	if err == nil && pv.UID != uid {
		return fmt.Errorf("its pods can't be kept stopped, because the PersistentVolume %s has been recreated, "+
			"by another restore or move, or by a tool such as Flux or Argo CD: suspend that tool", pv.Name)
	}
	return ignoreNotFound(err)
}

// requestSync makes Kubernetes look at a Lost claim. A new PV alone doesn't, until the controller's
// resync, up to 15 s later. A failure costs only that time.
func (r Restorer) requestSync(ctx context.Context, it *Item) {
	for _, value := range []any{"true", nil} {
		_ = r.Kube.Patch(ctx, volumes.Claims.In(it.Namespace), it.Name, types.MergePatchType,
			fields{"metadata": fields{"annotations": fields{volumes.SyncAnnotation: value}}})
	}
}

func (r Restorer) awaitPhase(ctx context.Context, it *Item, phase core.PersistentVolumeClaimPhase) error {
	var synced time.Time
	return r.await(ctx, reactTimeout, "Kubernetes to mark the claim as "+string(phase), func() (bool, error) {
		c, err := r.claim(ctx, it)
		if err == nil && phase == core.ClaimLost {
			err = r.requireUnchanged(ctx, it, it.PV.UID)
		}
		if err != nil || c.Status.Phase == phase {
			return err == nil, err
		}

		if phase == core.ClaimBound && time.Since(synced) > syncEvery {
			r.requestSync(ctx, it)
			synced = time.Now()
		}
		return false, nil
	})
}

func (r Restorer) await(ctx context.Context, timeout time.Duration, what string, check func() (bool, error)) error {
	for began := time.Now(); time.Since(began) < timeout; {
		if done, err := check(); done || err != nil {
			return err
		}
		if !timers.Sleep(ctx, r.Poll) {
			return ctx.Err()
		}
	}
	return fmt.Errorf("timed out after %v waiting for %s: check systemctl status k3s on both servers", timeout, what)
}
