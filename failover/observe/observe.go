// Package observe keeps a data node's state up to date: it polls PostgreSQL and the disk.
package observe

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/timers"
	"kineshim/postgres"
)

const (
	// observeEvery is how often PostgreSQL is observed, and observeCalm while the node is calm. It
	// limits how late a stalled standby is noticed.
	observeEvery, observeCalm = 100 * time.Millisecond, 300 * time.Millisecond
	// observeWarnAfter is longer than a shutdown of PostgreSQL, during which it refuses sessions.
	observeWarnAfter = 12 * time.Second
	// upstreamEvery is how often a standby that doesn't stream checks whether it ever can.
	upstreamEvery, upstreamTimeout = 2 * time.Second, 5 * time.Second
	// prepareEvery is how often a standby checks that it has the sessions for a takeover.
	prepareEvery, prepareTimeout = time.Second, 5 * time.Second
)

// Start starts all observers. They run until ctx is done.
func Start(ctx context.Context, n *datanode.Node) {
	n.Go(func() { watchPostgres(ctx, n) })
	n.Go(func() { watchTable(ctx, n) })
	n.Go(func() { watchUnreplayedWAL(ctx, n) })
	n.Go(func() { runScrubs(ctx, n) })
	if n.Disk != nil {
		n.Go(func() { watchDisk(ctx, n) })
	}
	for _, poll := range []struct {
		every time.Duration
		check func(context.Context, *datanode.Node)
	}{
		{probeEvery, watchWrites},
		{probeEvery, new(prober).probe},
		{upstreamEvery, checkUpstream},
		{prepareEvery, prepareTakeover},
		{datanode.InspectEvery, inspectUnusable},
		{symptomsEvery, checkSymptoms},
		{cloneSpaceEvery, new(spaceChecker).check},
		{replacedDataEvery, manageReplacedData},
		{dueEvery, readStatistics},
	} {
		n.Go(func() { datanode.Every(ctx, poll.every, func(ctx context.Context) { poll.check(ctx, n) }) })
	}
}

func watchPostgres(ctx context.Context, n *datanode.Node) {
	t := time.NewTimer(observeEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-n.Observe:
		}
		if n.State().Run.Up {
			observePostgres(ctx, n)
			resumeReplay(ctx, n)
		}
		pause := observeEvery
		if n.Calm.Load() {
			pause = observeCalm
		}
		t.Reset(timers.Align(pause))
	}
}

// observePostgres warns only of a lasting failure: one is normal whenever PostgreSQL stops.
func observePostgres(ctx context.Context, n *datanode.Node) {
	err := n.ObservePostgres(ctx)
	if err == nil || state.Since(n.Now(), n.State().Run.Observing.Since) > observeWarnAfter {
		n.LogFailure(ctx, "observe PostgreSQL", err)
	} else {
		n.Log.Debug("observe PostgreSQL", "error", err)
	}
}

// inspectUnusable reads missing or incomplete data again: their disk may be mounted late.
func inspectUnusable(ctx context.Context, n *datanode.Node) {
	s := n.State()
	if s.Role() != decide.Broken && s.Role() != decide.Absent || s.Lanes[state.PostgresLane].Running != decide.None {
		return
	}

	err := n.Inspect(ctx)
	data := n.State().Postgres.Data
	damaged := data.Exists && !data.Complete && !data.Interrupted
	if err == nil && damaged {
		err = fmt.Errorf("%s: %w", data.Why, postgres.ErrDataIncomplete)
	}
	n.LogFailure(ctx, "inspect the data directory", err)
	n.Decide.Send()
}

// checkUpstream asks the primary, while this standby doesn't stream from it, whether it still has
// the WAL that comes next.
func checkUpstream(ctx context.Context, n *datanode.Node) {
	v := n.View()
	l := &v.In.Local
	if l.Role != decide.Standby || l.Frozen || l.NotStreaming <= upstreamEvery || !v.In.Peer.GateOpen || l.WALRemoved {
		return
	}
	err := datanode.WithTimeout(ctx, upstreamTimeout, n.Postgres.CheckUpstream)
	if damage.LacksAccess(err) {
		denied := fmt.Errorf("stream from %s: %w", n.Other, err)
		n.Apply(v.Token(), func(s *state.State, now time.Time) { s.Rebuild.AccessDenied(denied, now) })
	}
	if !errors.Is(err, postgres.ErrWALRemoved) {
		return
	}
	n.Log.Warn("the primary no longer has the WAL that this standby needs next: rebuilding the standby", "error", err)
	n.Apply(v.Token(), func(s *state.State, _ time.Time) {
		if s.SameUpstream(v.Token()) {
			s.Standby.WALRemoved = true
		}
	})
	n.Decide.Send()
}

// prepareTakeover keeps the sessions for a takeover open on a streaming standby, so that clients
// don't wait for them.
func prepareTakeover(ctx context.Context, n *datanode.Node) {
	began, token := n.Now(), n.Token()
	var err error
	if s := n.State(); s.Streams() {
		n.Postgres.Prewarm()
		err = datanode.WithTimeout(ctx, prepareTimeout, n.Engine.PrepareEngine)
		n.LogFailure(ctx, "prepare for a takeover", err)
	}
	loaded := n.Engine.ReplicaLoaded()
	n.Apply(token, func(s *state.State, _ time.Time) {
		s.Standby.Prepare.Note(err, began)
		if t := &s.Run.Table; loaded || !s.Streams() {
			t.UnloadedSince = time.Time{}
		} else if t.UnloadedSince.IsZero() {
			t.UnloadedSince = began
		}
	})
}
