package appdump

import (
	"context"
	"fmt"

	"kineshim/internal/disk"
	"kineshim/internal/timers"
)

// watchSpace cancels a load as soon as applications must not write, because loads don't pass through the relay.
// The caller must call finish, which adds that cause to the load's error.
func (d Databases) watchSpace(parent context.Context) (_ context.Context, finish func(*error)) {
	ctx, cancel := context.WithCancel(parent)
	watched := make(chan error, 1)
	go func() {
		defer cancel()
		for {
			if low := d.CheckSpace(); low != nil || !timers.Sleep(ctx, disk.NearEvery) {
				watched <- low
				return
			}
		}
	}()
	return ctx, func(err *error) {
		cancel()
		if low := <-watched; low != nil && *err != nil {
			// gRPC would report a wrapped cancellation instead of this text.
			*err = fmt.Errorf("%w. Free some space, and run this again (%v)", low, *err)
		}
	}
}
