package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kineshim/volumes/transfer"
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
		Key: transfer.Key{KV: o.KV, Source: remote[0].Holder, Poll: o.Poll}, Progress: o.Uploading,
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
		fmt.Fprintf(o.Out, "Asking %s to upload %s. It starts within a minute, or after a running backup.\n",
			source.Source, remote)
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
