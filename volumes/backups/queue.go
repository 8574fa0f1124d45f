package backups

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kineshim/volumes"
)

// queueLimits sort batches into queues by their changed bytes. Each queue uploads one batch at a time,
// so a batch never waits for a much larger one.
var queueLimits = [...]int64{1 << 30, 32 << 30}

// batch has volumes that share a pause and a turn in a queue.
type batch struct {
	Request
	changedBytes int64
}

// startBackups starts the backups that are due, by application.
func (r *scheduler) startBackups(ctx context.Context, st State) {
	idle := slices.DeleteFunc(slices.Clone(st.Volumes), func(v volumes.Volume) bool {
		return r.Covers(v) != nil || r.running[v.UID]
	})
	due := map[string]bool{}
	for _, v := range idle {
		if r.isDue(st, v) || r.hasUnreportedLoss(st.Known[v.UID], v.Path) {
			due[v.UID] = true
		}
	}
	if len(due) == 0 {
		return
	}

	var whySingly string
	applications, err := r.PauseGroups(ctx, idle)
	if err != nil {
		whySingly = shorten(fmt.Errorf("list the pods: %w", err))
	}

	for _, application := range applications {
		chosen := st.inStep(application, due)
		for _, v := range chosen {
			r.running[v.UID] = true
		}
		if len(chosen) > 0 {
			go r.runBatches(ctx, st, Request{Volumes: chosen, whySingly: whySingly}, due)
		}
	}
}

// runBatches backs up an application. Each claim's UID is sent to done when its batch has finished.
func (r *scheduler) runBatches(ctx context.Context, st State, application Request, due map[string]bool) {
	for _, b := range r.batches(ctx, st, application) {
		go func() {
			r.logFailure(ctx, "back up "+volumes.Refs(b.Volumes), r.backUpInTurn(ctx, st, b, due))
			for _, v := range b.Volumes {
				r.done <- v.UID
			}
		}()
	}
}

// batches keeps an application together, except for volumes whose upload may take many hours. The
// other volumes would get no further backup until it has finished.
func (s Server) batches(ctx context.Context, st State, application Request) (all []batch) {
	var together batch
	whySingly := application.whySingly
	for _, v := range application.Volumes {
		// All of a first upload is new data. Later, a changed file usually has few changed blocks.
		var since time.Time
		limit := queueLimits[0]
		if last := st.Known[v.UID].Last; last != nil && last.Time.Before(st.Now) {
			limit = queueLimits[1]
			if last.Time.After(st.upkeep.Began) {
				since = last.Time // otherwise, this repository may have none of its data
			}
		}

		size, _ := measure(ctx, s.Host, v.Path, since, v.ExcludedPaths()) // BackUp reports the error
		if size > limit && len(application.Volumes) > 1 {
			all = append(all, batch{Request{Volumes: []volumes.Volume{v}}, size})
			whySingly = v.Ref() + " had too much to upload"
			continue
		}
		together.Volumes = append(together.Volumes, v)
		together.changedBytes += size
	}

	if len(together.Volumes) > 0 {
		all = append(all, together)
	}
	for i := range all {
		all[i].whySingly = whySingly
	}
	return all
}

func (r *scheduler) backUpInTurn(ctx context.Context, st State, b batch, due map[string]bool) error {
	queue, _ := slices.BinarySearch(queueLimits[:], b.changedBytes)
	select {
	case r.queues[queue] <- struct{}{}:
		defer func() { <-r.queues[queue] }()
	case <-ctx.Done():
		return ctx.Err()
	}

	var locked []volumes.Volume
	for _, v := range b.Volumes { // sorted by Ref, which is the order of all locking
		lock, err := r.tryLock(ctx, v.UID)
		if err != nil {
			return err
		}
		if lock == nil {
			b.whySingly = "another command was using " + v.Ref()
			continue
		}
		defer lock.Close()
		locked = append(locked, v)
	}
	// A claim stays due while another command has its lock. The others must not follow it at each poll.
	if b.Volumes = st.inStep(locked, due); len(b.Volumes) == 0 {
		return nil
	}

	began := time.Now()
	record := func(v volumes.Volume, mark string) {
		r.logFailure(ctx, "record the attempt to back up "+v.Ref(), r.recordAttempt(st, v, began, mark))
	}
	for _, v := range b.Volumes {
		record(v, "") // first, so that a batch that gets this process killed doesn't starve the others
	}

	results, err := r.BackUp(ctx, b.Request)
	for i, result := range results {
		r.logFailure(ctx, "back up "+result.Ref(), result.Err)
		if result.deservesQuickRetry() {
			record(b.Volumes[i], retrySoonMark)
		}
	}
	return err
}
