package client

import (
	"context"
	"errors"

	"kineshim/internal/rootjob"
	"kineshim/status/words"
)

// standingByError is the response of a daemon that waits for its members to join, or that shimctl shutdown
// has stopped.
type standingByError struct{ error }

// RunJobs runs the jobs of one of root's units.
func (c *Client) RunJobs(ctx context.Context, jobs ...rootjob.Job) error {
	return rootjob.Runner{Dial: c.dialDaemon, Pause: c.Timeout, IsStopped: isStopped}.Run(ctx, jobs...)
}

func isStopped(ctx context.Context, dialErr error) bool {
	unit := kineshimService.Explain(ctx)
	downOnPurpose := unit.Text != "" && !unit.Failing
	return downOnPurpose || errors.As(dialErr, new(standingByError))
}

// Daemon returns the connection to a node in the form that root's jobs take.
func (c *Client) Daemon(n *Node) *rootjob.Daemon {
	return &rootjob.Daemon{
		Say:  words.Say,
		Conn: n.Conn, Socket: n.Address, Status: n.Status,
		Timeout: c.Timeout, Explain: ExplainCallError, Dial: c.dialDaemon,
	}
}

// OpenDaemon is Open for commands that do a job's work at once.
func (c *Client) OpenDaemon(ctx context.Context) (*rootjob.Daemon, error) {
	n, err := c.Open(ctx)
	if err != nil {
		return nil, err
	}
	return c.Daemon(n), nil
}

func (c *Client) dialDaemon(ctx context.Context) (*rootjob.Daemon, error) {
	n, err := c.Connect(ctx, nil)
	if err != nil {
		return nil, err
	}
	return c.Daemon(n), nil
}
