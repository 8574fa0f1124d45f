package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/k3s/k3sdata"
	"kineshim/volumes"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// ErrSourceAlive ends an operation that was planned for a server that was down.
var ErrSourceAlive = errors.New("its server is no longer known to be down, and may have newer files")

// bootTimeout is how long a server that has shown a sign of life may take to become Ready.
const bootTimeout = 5 * time.Minute

// noProofError is an error of RequireOff.
type noProofError struct{ error }

func (e noProofError) Unwrap() error { return e.error }

// lastReport returns when a Node's kubelet last wrote its status, which it does at each start or return.
func lastReport(n *core.Node) time.Time {
	for _, c := range n.Status.Conditions {
		if c.Type == core.NodeReady {
			return c.LastHeartbeatTime.Time
		}
	}
	return time.Time{}
}

// findOutage returns nil unless this plan, or the one that it resumes, has found the claim's server down.
func (p *Plan) findOutage(it *Item) *volumes.Outage {
	switch source := p.findNode(it.Server); {
	case p.Operation == volumes.Move || it.Server == p.node.Name:
		return nil
	case it.unfinished.Outage != nil:
		return it.unfinished.Outage
	case source == nil:
		return &volumes.Outage{}
	case rules.Ready(source) && p.Recovery == nil:
		return nil
	default:
		return &volumes.Outage{LastReport: lastReport(source)}
	}
}

// committed reports whether this or an earlier attempt has deleted a PV. All claims must then be finished.
func (a Application) committed() bool {
	return slices.ContainsFunc(a, func(it *Item) bool { return it.deleted })
}

// requireSourceDown abandons the operation after a sign of life, until the first PV is deleted.
func (o *operation) requireSourceDown(ctx context.Context) error {
	if o.app.committed() {
		// A dead move has deleted the PVs, but can be finished for as long as the journals are its own.
		ofMove := o.app.those(func(it *Item) bool { return it.unfinished.Operation == volumes.Move && !o.saved })
		return ofMove.each(ctx, o.checkOutage)
	}

	err := o.app.each(ctx, o.checkOutage)
	if err == nil && o.plan.Recovery != nil {
		err = o.plan.Recovery.Confirm(ctx)
	}

	callsOff := errors.Is(err, ErrSourceAlive) || errors.Is(err, ErrCalledOff)
	if !callsOff {
		return err
	}
	o.begun = false
	return errors.Join(err, o.app.each(ctx, o.abandon))
}

func (r Restorer) checkOutage(ctx context.Context, it *Item) error {
	if it.outage == nil {
		return nil
	}

	switch node, err := kube.Get[core.Node](ctx, r.Kube, kube.Nodes, it.Server); {
	case err != nil:
		return ignoreNotFound(err)
	case rules.Ready(node), !lastReport(node).Equal(it.outage.LastReport):
		return ErrSourceAlive
	}

	if err := r.RequireOff(ctx, it.Server); err != nil {
		return fmt.Errorf("%w: %w", ErrSourceAlive, err)
	}
	return nil
}

// abandon undoes what precedes the deletion of the PV.
func (o *operation) abandon(ctx context.Context, it *Item) error {
	if o.plan.Recovery != nil { // an operator's download stays for another attempt, and the status lists it
		if err := o.removeDownload(it); err != nil {
			return err
		}
	}

	return k3sdata.Update(ctx, o.KV, volumes.JournalPrefix+it.UID, func(old []byte) ([]byte, error) {
		_, notSaved := ownJournal(old, it)
		_, notResumed := ownJournal(old, &Item{Volume: it.Volume, target: it.unfinished.Target})
		if notSaved != nil && notResumed != nil { // there is none, or another operation has taken over
			return old, nil
		}

		// This fails if the PV is gone, and the journal is its only copy.
		return nil, o.Kube.Patch(ctx, volumes.PersistentVolumes, it.PV.Name, types.MergePatchType, fields{
			"metadata": fields{"uid": it.PV.UID},
			"spec":     fields{"persistentVolumeReclaimPolicy": it.PV.Spec.PersistentVolumeReclaimPolicy},
		})
	})
}

func (r Restorer) removeDownload(it *Item) error {
	work, err := r.workDir(it)
	if err != nil {
		return err
	}
	return os.RemoveAll(work)
}

// stopPodsPatiently outlasts the boot of a source that returns too late to end the operation.
func (r Restorer) stopPodsPatiently(ctx context.Context, it *Item) error {
	err := r.stopPods(ctx, it)
	if !errors.As(err, new(noProofError)) || it.outage == nil {
		return err
	}

	fmt.Fprintf(r.Out, "Waiting for %s, which has shown a sign of life.\n", it.Server)
	if timeout := r.await(ctx, bootTimeout, it.Server, func() (bool, error) {
		_, unknown := r.isOff(ctx, it.Server)
		return unknown == nil, nil
	}); timeout != nil {
		return errors.Join(err, timeout)
	}
	return r.stopPods(ctx, it)
}
