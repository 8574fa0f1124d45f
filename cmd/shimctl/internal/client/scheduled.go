package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/timers"
)

// restartTimeouts is how many times --timeout a timer's job waits, so that it outlasts a restart of the daemon.
const restartTimeouts = 10

// standingByError is the response of a daemon that waits for its members to join, or that shimctl shutdown
// has stopped.
type standingByError struct{ error }

// RunScheduled runs a timer's job with a connection to the daemon. It silently skips the job while kineshim
// is starting, stopping or stopped. If the daemon stays unreachable for another reason, it returns an error.
func (c *Client) RunScheduled(ctx context.Context, job func(*Node) error) error {
	deadline := time.Now().Add(restartTimeouts * c.Timeout)
	for {
		n, err := c.Connect(ctx, nil)
		if err == nil {
			defer n.Close()
			return job(n)
		}

		unit := kineshimService.Explain(ctx)
		downOnPurpose := unit.Text != "" && !unit.Failing
		if downOnPurpose || errors.As(err, new(standingByError)) || ctx.Err() != nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the scheduled run was skipped, because kineshim is unreachable\n%s", render.Indent(err.Error()))
		}
		timers.Sleep(ctx, c.Timeout)
	}
}
