package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/timers"
	"kineshim/volumes"
	"kineshim/volumes/transfer"
	"kineshim/workloads/rules"
)

const (
	// After a transfer that took longer than slowTransfer, another one shortens the downtime.
	slowTransfer = 2 * time.Minute
	maxTransfers = 3
)

// stopAndFetch stops an application, and extracts the files that its pods have left on the other
// server. It transfers most of them before that.
func (o *operation) stopAndFetch(ctx context.Context, app Application) error {
	remote := app.remote()
	source := &transfer.Target{
		KV: o.KV, Source: remote[0].Holder, Poll: o.Poll, Member: o.Member, Progress: o.Uploading,
	}
	err := o.fetchFrom(ctx, source, app)

	// This also runs after Ctrl-C, so that the source stops its upload.
	if err := source.Withdraw(context.WithoutCancel(ctx)); err != nil {
		fmt.Fprintf(o.Out, "Warning: the request to %s stays until the next move: %v\n", source.Source, err)
	}
	return err
}

func (o *operation) fetchFrom(ctx context.Context, source *transfer.Target, app Application) error {
	remote := app.remote()
	if alreadyStopped := slices.ContainsFunc(app, func(it *Item) bool { return it.lost }); !alreadyStopped {
		if err := o.transferBulk(ctx, source, remote); err != nil {
			return err
		}
	}

	fmt.Fprintf(o.Out, "Waiting until %s is ready to hand over %s.\n", source.Source, remote)
	if err := source.Ask(ctx, remote.volumes(), true); err != nil {
		return err
	}
	if err := o.stop(ctx, app); err != nil {
		return err
	}

	fmt.Fprintf(o.Out, "%s is uploading the last changes.\n", source.Source)
	if err := remote.receive(ctx, source); err != nil {
		return err
	}
	return remote.each(ctx, o.extractFinal)
}

// transferBulk works while the pods still run. What it extracts is never installed as it is.
func (o *operation) transferBulk(ctx context.Context, source *transfer.Target, remote Application) error {
	for range maxTransfers {
		fmt.Fprintf(o.Out, "Asking %s to upload %s. It first finishes any running backup.\n", source.Source, remote)
		if err := source.Ask(ctx, remote.volumes(), false); err != nil {
			return err
		}

		began := time.Now()
		if err := remote.receive(ctx, source); err != nil {
			return err
		}
		if err := o.checkSpace(nil, remote); err != nil {
			return err
		}
		if err := remote.each(ctx, o.extractBulk); err != nil {
			return err
		}
		if time.Since(began) < slowTransfer {
			break
		}
	}
	return nil
}

func (o *operation) extractBulk(ctx context.Context, it *Item) error {
	if !o.Incremental { // it couldn't be updated
		return nil
	}
	_, err := o.download(ctx, it)
	return err
}

// extractFinal also adds the extraction to the journal, so that a repeat doesn't need the source.
func (o *operation) extractFinal(ctx context.Context, it *Item) error {
	target, err := o.download(ctx, it)
	if err != nil {
		return err
	}
	return o.recordTarget(ctx, it, target)
}

func (a Application) volumes() (all []transfer.Volume) {
	for _, it := range a {
		all = append(all, transfer.Volume{Claim: it.Claim, Path: it.Path})
	}
	return all
}

// receive makes the answer's snapshots the claims' wanted files.
func (a Application) receive(ctx context.Context, source *transfer.Target) error {
	snapshots, err := source.Snapshots(ctx)
	for i, snapshot := range snapshots {
		a[i].Backup = snapshot
	}
	return err
}

// notReadyError means that a move has bound the claims, but hasn't seen their pods become ready.
type notReadyError struct{ error }

func (e notReadyError) Unwrap() error { return e.error }

func countReady(pods []core.Pod) (n int) {
	for _, p := range pods {
		if rules.PodReady(&p) && p.DeletionTimestamp == nil {
			n++
		}
	}
	return n
}

// awaitReady waits until as many pods are ready as before. It retries failed reads, to outlast a failover.
func (r Restorer) awaitReady(ctx context.Context, it *Item) error {
	if it.readyPods == 0 {
		return nil
	}
	fmt.Fprintf(r.Out, "Waiting up to %v until the pods of %s are ready.\n", r.ReadyTimeout, it.Ref())

	for began := time.Now(); timers.Sleep(ctx, r.Poll); {
		pods, err := it.Pods(ctx, r.Kube)
		pods = slices.DeleteFunc(pods, volumes.Finished)
		ready := countReady(pods)
		wanted := max(1, min(it.readyPods, len(pods))) // it may have been scaled down meanwhile

		if ready >= wanted {
			return nil
		}
		if time.Since(began) > r.ReadyTimeout {
			return cmp.Or(err, fmt.Errorf("%d of %d pods are ready after %v", ready, wanted, r.ReadyTimeout))
		}
	}
	return ctx.Err()
}

// backUpArrivals keeps a loss of this server from taking the application back to before the move.
// An undone move needs no backup, and must not depend on the destination.
func (o *operation) backUpArrivals(ctx context.Context) {
	hasArrived := slices.ContainsFunc(o.app, func(it *Item) bool {
		return it.Holder != "" || it.unfinished.From != o.Host.Server
	})
	covered := o.app.those(func(it *Item) bool { return !it.Excluded() })
	if !hasArrived || len(covered) == 0 {
		return
	}

	if err := o.BackUp(ctx, covered.refs()); err != nil {
		fmt.Fprintf(o.Out, "Warning: %v\nKeep the other server's copy until this has succeeded here: "+
			"sudo shimctl volumes backup %s\n", err, covered)
	}
}
