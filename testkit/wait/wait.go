// Package wait waits for a duration or a condition, until a context is canceled.
package wait

import (
	"context"
	"fmt"
	"time"
)

// For waits for d. It returns false as soon as ctx is canceled.
func For(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// pollEvery is the interval at which Until polls.
const pollEvery = 50 * time.Millisecond

// Until waits until check returns "". If ctx is canceled first, the error includes its last result.
func Until(ctx context.Context, what string, check func() string) error {
	last := "never asked"
	for {
		now := check()
		if now == "" {
			return nil
		}
		// A result just before the deadline may only say that time is up.
		if deadline, ok := ctx.Deadline(); ctx.Err() == nil && (!ok || time.Until(deadline) > pollEvery) {
			last = now
		}
		if !For(ctx, pollEvery) {
			return fmt.Errorf("wait until %s: %w; last: %s", what, ctx.Err(), last)
		}
	}
}
