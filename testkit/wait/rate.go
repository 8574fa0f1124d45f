package wait

import (
	"context"
	"sync"
	"time"
)

// AtRate runs workers that together act at a fixed rate for d, or until ctx is canceled. Each
// receives from due once for every action. Slow workers act less often: an action that is due while
// all are busy, and as many are queued, is skipped.
func AtRate(ctx context.Context, perSecond float64, d time.Duration, workers int,
	work func(worker int, due <-chan struct{})) {
	due := make(chan struct{}, workers)
	var running sync.WaitGroup
	for i := range workers {
		running.Go(func() { work(i, due) })
	}
	t := time.NewTicker(time.Millisecond)
	defer t.Stop()
	begin, sent := time.Now(), 0
	for since := time.Duration(0); since < d && ctx.Err() == nil; since = time.Since(begin) {
		for want := int(perSecond * since.Seconds()); sent < want; sent++ {
			select {
			case due <- struct{}{}:
			default:
			}
		}
		select {
		case <-t.C:
		case <-ctx.Done():
		}
	}
	close(due)
	running.Wait()
}
