package actions

import (
	"context"
	"errors"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/postgres"
)

// engineTimeout allows for loading a huge table from a slow disk. Anything more urgent cancels the
// load earlier.
const engineTimeout = 10 * time.Minute

// action is how a decide.Action without arguments is carried out.
type action struct {
	do func(context.Context, *datanode.Node) error
	// timeout is 0 for actions that report their progress, or have timeouts for their parts.
	timeout time.Duration
	// setup: it is one of the steps from a promotion to a running engine.
	setup bool
}

var table = map[decide.Action]action{
	decide.InitDB: {do: initDB},
	decide.Start:  {do: confirmingRepair(start)},
	decide.Stop:   {do: stop},
	decide.Freeze: {do: freeze, timeout: 30 * time.Second},
	decide.Follow: {do: follow, timeout: 10 * time.Second},
	decide.Rewind: {do: rebuildBy(rewind)},
	decide.Clone:  {do: rebuildBy(clone)},
	decide.Adopt:  {do: adopt},

	decide.StartFollowing: {do: confirmingRepair(startFollowing)},

	decide.Promote:     {do: promote, timeout: time.Minute, setup: true},
	decide.OpenSession: {do: openSession, timeout: 30 * time.Second, setup: true},
	decide.CommitEpoch: {do: commitEpoch, setup: true},
	decide.StartEngine: {do: startEngine, timeout: engineTimeout, setup: true},
	decide.Drain:       {do: drain},
	decide.StopWrites:  {do: stopWrites, timeout: 5 * time.Second},

	decide.ConnectSolo:    {do: connectSolo, timeout: 10 * time.Second},
	decide.DisconnectSolo: {do: disconnectSolo, timeout: 10 * time.Second},
	decide.ProveSync:      {do: proveSync, timeout: 5 * time.Second},
	decide.EnsureSlot:     {do: ensureSlot, timeout: 10 * time.Second},
	decide.DropStale:      {do: dropStale, timeout: 10 * time.Second},

	decide.Settle: {do: settlePairing, timeout: datanode.ProposeTimeout},
}

// perform carries out one step. It returns state.ErrNotNow if that is not possible yet.
func perform(ctx context.Context, n *datanode.Node, step decide.Step) error {
	switch step.Action {
	case decide.Propose:
		return propose(ctx, n, step.Command)
	case decide.HandOver:
		return handOver(ctx, n, step.To)
	}
	a, limited := table[step.Action], ctx
	if a.timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, a.timeout)
		defer cancel()
	}
	err := a.do(limited, n)
	// Only a running engine resets a series of failures, because the earlier steps may succeed each
	// time.
	if a.setup && err != nil && ctx.Err() == nil && !errors.Is(err, state.ErrNotNow) {
		n.Update(func(s *state.State, now time.Time) { s.Primary.Setup.Note(err, now) })
		n.SuspectCatalogs(err)
	}
	n.NoteRefusal(err)
	return err
}

// showProgress returns a function that publishes the progress of a long action.
func showProgress(n *datanode.Node) func(postgres.Progress) {
	return func(p postgres.Progress) {
		var old postgres.Progress
		n.Update(func(s *state.State, _ time.Time) { old, s.Postgres.Progress = s.Postgres.Progress, p })
		if p.What != "" && (p.What != old.What || p.Step != old.Step) {
			p.Log(n.Log)
		}
	}
}
