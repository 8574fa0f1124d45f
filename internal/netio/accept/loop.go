// Package accept has the parts that our servers share for accepting connections: the accept loop, a
// listener for connections that were accepted elsewhere, and TLS detection.
package accept

import (
	"cmp"
	"context"
	"net"
	"time"

	"kineshim/internal/timers"
)

// defaultDelay keeps the loop from spinning while the process is out of file descriptors.
const defaultDelay = 50 * time.Millisecond

// Loop accepts connections and retries after errors.
type Loop struct {
	// Handle owns the connection. It runs on the loop's goroutine, so the next connection waits
	// until it returns.
	Handle func(net.Conn)
	// OnError reports whether to retry after an error from Accept.
	OnError func(error) (retry bool)
	// The delay before a retry starts at MinDelay, by default 50 ms, and doubles with each
	// consecutive error up to MaxDelay, by default MinDelay.
	MinDelay, MaxDelay time.Duration
}

// Run accepts from ln until OnError returns false, and returns that error. To stop it, cancel ctx
// and then close ln: Run returns nil, and closes a connection that was accepted in between.
func (l Loop) Run(ctx context.Context, ln net.Listener) error {
	var delay time.Duration
	for {
		c, err := ln.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				c.Close()
			}
			return nil
		case err == nil:
			delay = 0
			l.Handle(c)
		case !l.OnError(err):
			return err
		default:
			delay = max(min(2*delay, l.MaxDelay), cmp.Or(l.MinDelay, defaultDelay))
			if !timers.Sleep(ctx, delay) {
				return nil
			}
		}
	}
}
