package actions

import (
	"context"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/peer"
	"kineshim/failover/state"
)

// These are the actions by which a primary gives up its role; control/switchover.go and package
// cutover explain the sequences.

const (
	// drainRequests limits the wait for requests in progress after the gate has closed, since new
	// ones wait for it to open again. A commit takes some milliseconds. Whatever takes longer is
	// interrupted, and repeated on the new primary if that is safe.
	drainRequests = 300 * time.Millisecond
	// drainTimeout limits the wait for the standby during a switchover.
	drainTimeout = 2 * time.Second
	// finalPositionTimeout is short, because WAL that is written meanwhile must be rewound.
	finalPositionTimeout = 100 * time.Millisecond
	// handOverTimeout includes the other voter's election, on a slow disk.
	handOverTimeout = 6 * time.Second
)

// stopEngine waits for the requests in progress and stops the engine. It returns how long the
// requests took.
func stopEngine(ctx context.Context, n *datanode.Node) (requests time.Duration) {
	began := n.Now()
	ctx, cancel := context.WithTimeout(ctx, drainRequests)
	defer cancel()
	n.Engine.Drain(ctx)
	requests = n.Now().Sub(began)
	n.Engine.StopEngine()
	n.Update(func(s *state.State, _ time.Time) {
		s.Primary.Session.Engine, s.Primary.Session.StoppedForHandover = false, true
	})
	return requests
}

// drain stops the engine so that nothing more is written, and waits until the standby has
// everything.
func drain(ctx context.Context, n *datanode.Node) error {
	began := n.Now()
	requests := stopEngine(ctx, n)
	stopped := n.Now()
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	at, err := n.Postgres.AwaitStandby(ctx)
	if err != nil {
		return err
	}
	n.Log.Info("the standby has caught up", "phase", "drained", "requests", requests,
		"engine", stopped.Sub(began)-requests, "standby", n.Now().Sub(stopped), "lsn", at.String())
	n.Update(func(s *state.State, _ time.Time) { s.Requests.Drained = true })
	return nil
}

// noteFinalPosition reads where the WAL ends, once a primary that steps down answers no client
// anymore. If the switchover fails, that position verifies the WAL after the restart, without the
// other node.
func noteFinalPosition(ctx context.Context, n *datanode.Node) {
	before := n.State()
	if !before.Requests.Drained || before.Primary.Epoch == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, finalPositionTimeout)
	defer cancel()
	obs, err := n.Postgres.Observe(ctx)
	if err != nil {
		n.Log.Debug("read the final WAL position", "error", err) // a restart then waits, as after a crash
		return
	}

	n.Apply(before.Token(), func(s *state.State, _ time.Time) { s.SteppedDown(obs.FlushLSN) })
}

// stopWrites stops everything that writes to this primary.
func stopWrites(ctx context.Context, n *datanode.Node) error {
	stopEngine(ctx, n)
	if err := n.Postgres.EndSessions(ctx); err != nil {
		return err
	}
	n.Update(func(s *state.State, _ time.Time) { s.Requests.WritesStopped = s.Requests.Migrating })
	return nil
}

// handOver offers the leadership to a voter, and waits briefly for it to be taken.
func handOver(ctx context.Context, n *datanode.Node, to string) error {
	if to == n.Other { // it must know the reason before it leads
		peer.Exchange(ctx, n)

		// If both are stopped at once, an offer would only cost this primary its lease, and a crash recovery.
		if in := &n.View().In; in.Record.Primary == n.Self && in.Peer.Leaving {
			return state.ErrNotNow
		}
	}
	err := datanode.WithTimeout(ctx, handOverTimeout, func(ctx context.Context) error { return n.Store.HandOver(ctx, to) })
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*n.Timing.Silence/5)
	defer cancel()
	changes, stop := n.Store.Changes()
	defer stop()
	for n.Store.Status().Leader && ctx.Err() == nil {
		select {
		case <-changes:
		case <-ctx.Done():
		}
	}
	return nil
}
