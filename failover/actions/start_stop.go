package actions

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/timers"
	"kineshim/postgres"
)

const (
	// startStall is how long a start may show no progress: PostgreSQL would wait forever for WAL that
	// no longer exists. A start that works reports something new with each WAL file, but syncing a
	// large disk may take minutes without a report.
	startStall = 10 * time.Minute
	// observeRetry is the pause between attempts at the first observation.
	observeRetry = 100 * time.Millisecond
	// StopTimeout limits a shutdown of PostgreSQL.
	StopTimeout = 20 * time.Second
)

// initDB creates the cluster's first database.
func initDB(ctx context.Context, n *datanode.Node) error {
	show := showProgress(n)
	show(postgres.Progress{What: "initdb", Step: "creating a new database"})
	defer show(postgres.Progress{})
	if err := n.Postgres.InitDB(ctx); err != nil {
		return err
	}
	return n.Inspect(ctx)
}

// start starts PostgreSQL as a standby without an upstream.
func start(ctx context.Context, n *datanode.Node) error {
	return startBy(ctx, n, func(ctx context.Context, progress func(postgres.Progress)) error {
		err := n.Postgres.Start(ctx, progress)
		if !errors.Is(err, postgres.ErrSnapshotPending) {
			return err
		}

		// The timeline may have changed while PostgreSQL last ran.
		if inspectErr := n.Inspect(ctx); inspectErr != nil {
			return errors.Join(err, inspectErr)
		}
		if v := n.View(); v.In.MayFinishRecovery() {
			return finishRecoveryAndStart(ctx, n, &v.In, progress)
		}
		return err
	})
}

// starter starts PostgreSQL, and returns when it accepts sessions.
type starter func(context.Context, func(postgres.Progress)) error

// startBy runs a starter, and applies the result.
//
// A start has succeeded only once PostgreSQL has reported its WAL position. So no rule meets a
// standby without one, and a server that runs but fails our queries is handled like one that
// doesn't start.
func startBy(ctx context.Context, n *datanode.Node, launch starter) error {
	defer showProgress(n)(postgres.Progress{})
	failed := func(err error) error {
		// On a full disk, PostgreSQL may be unable to log why it has failed.
		if n.View().In.Local.Disk.Full && !errors.Is(err, postgres.ErrNoResources) {
			err = fmt.Errorf("%w: %w", postgres.ErrNoResources, err)
		}
		if ctx.Err() == nil { // a canceled start says nothing about the data
			n.Update(func(s *state.State, _ time.Time) { s.Postgres.StartFailed(err) })
		}
		return errors.Join(err, n.Inspect(context.WithoutCancel(ctx)))
	}

	if err := startAndReplay(ctx, n, launch); err != nil {
		return failed(err)
	}

	// Before any rule relies on the timeline and the LSN.
	if err := datanode.WithTimeout(ctx, startStall, n.Inspect); err != nil {
		return errors.Join(err, stopImmediately(ctx, n))
	}

	began := n.Now()
	obs, err := firstObservation(ctx, n)
	if err != nil {
		return failed(errors.Join(err, stopImmediately(ctx, n)))
	}

	exited := n.Postgres.Exited()
	n.Update(func(s *state.State, now time.Time) {
		s.PostgresStarted(now)
		s.Froze(obs.ReceiveLSN, now) // only a start with an upstream has received any WAL
		s.Observed(obs, began, now)
	})
	n.OnClosed(exited, func() { noteExit(n) })
	n.Check.Send()
	n.CheckWAL.Send()
	n.Push.Send()
	return nil
}

// firstObservation retries the errors that may pass, such as a timeout on a busy machine.
func firstObservation(ctx context.Context, n *datanode.Node) (postgres.Observation, error) {
	ctx, cancel := context.WithTimeout(ctx, decide.UnresponsiveLimit)
	defer cancel()

	for {
		obs, err := n.Postgres.Observe(ctx)
		final := err == nil || damage.IsRefusal(err) || errors.Is(err, postgres.ErrNotRunning)
		if final || !timers.Sleep(ctx, observeRetry) {
			return obs, err
		}
	}
}

// stopImmediately stops PostgreSQL, even if ctx is canceled.
func stopImmediately(ctx context.Context, n *datanode.Node) error {
	return datanode.WithTimeout(context.WithoutCancel(ctx), StopTimeout, n.Postgres.StopImmediate)
}

// startAndReplay returns when PostgreSQL has replayed its own WAL, or has stopped making progress.
func startAndReplay(ctx context.Context, n *datanode.Node, launch starter) error {
	show := showProgress(n)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(startStall, func() { cancel(fmt.Errorf("no progress for %v", startStall)) })
	defer stalled.Stop()
	step := ""
	progress := func(p postgres.Progress) {
		if p.Step != step || p.Step == postgres.StepAwaitTransaction {
			step = p.Step
			stalled.Reset(startStall)
		}
		show(p)
	}

	err := launch(ctx, progress)
	if err == nil {
		if err = n.Postgres.AwaitReplay(ctx, progress); err != nil {
			err = errors.Join(err, stopImmediately(ctx, n))
		}
	}
	if err != nil {
		return errors.Join(err, context.Cause(ctx))
	}
	return nil
}

// noteExit handles the exit of PostgreSQL, for whatever reason.
func noteExit(n *datanode.Node) {
	var crashed bool
	n.Update(func(s *state.State, now time.Time) {
		if s.Primary.Epoch != 0 {
			n.Gate.End("PostgreSQL has exited")
			crashed = !s.Run.Stopping
		}
		s.PostgresExited(now)
	})
	if crashed {
		n.Log.Warn("PostgreSQL exited while it was the primary")
	}
	n.Push.Send()
	n.Decide.Send()
}

// Halt stops PostgreSQL if it is running: a standby cleanly, and a primary immediately. A fast
// shutdown would interrupt commits that wait for the standby, and they would look committed.
func Halt(ctx context.Context, n *datanode.Node) error {
	if s := n.State(); s.Role() == decide.Standby && datanode.WithTimeout(ctx, StopTimeout/2, n.Postgres.StopFast) == nil {
		return nil
	}
	if err := n.Postgres.StopImmediate(ctx); !errors.Is(err, postgres.ErrNotRunning) {
		return err
	}
	return nil
}

// stop shuts PostgreSQL down immediately, and the engine with it.
func stop(ctx context.Context, n *datanode.Node) error {
	n.Gate.End("PostgreSQL is being stopped")
	noteFinalPosition(ctx, n)

	var lostWAL bool
	n.Update(func(s *state.State, _ time.Time) {
		s.Run.Stopping, lostWAL, s.Tenure.LostWAL = true, s.Tenure.LostWAL, false
	})
	// At the same time: if the engine's commits wait for a lost standby, it stops only when
	// PostgreSQL does.
	var engine sync.WaitGroup
	engine.Go(n.Engine.StopEngine)
	err := stopImmediately(ctx, n)
	engine.Wait()
	if lostWAL {
		n.NoteDamage(damage.Finding{Scope: damage.Keys, Check: damage.LostWAL,
			What: "this node has lost WAL that " + n.Other + " had received"})
	}
	if err != nil && !errors.Is(err, postgres.ErrNotRunning) {
		return err
	}
	return n.Inspect(ctx)
}

// follow makes the standby stream from the primary.
func follow(ctx context.Context, n *datanode.Node) error {
	setUpstream(n, state.Unclear) // first, because the WAL position may move from the first step on
	if err := n.Postgres.Follow(ctx); err != nil {
		return err
	}
	setUpstream(n, state.Following)
	return nil
}

func setUpstream(n *datanode.Node, u state.Upstream) {
	n.Update(func(s *state.State, now time.Time) { s.UpstreamChanged(u, now) })
}
