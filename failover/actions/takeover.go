package actions

import (
	"cmp"
	"context"
	"errors"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/postgres"
)

// This is how the standby takes over from a failed primary. Each step is a rule in package decide:
//
//  1. The standby becomes the Raft leader, after the primary's silence or proof of its death.
//  2. takeOverBecause in decide/takeover.go decides that it must take over, and gives the reason.
//  3. The rule "freeze" stops replication, so that the WAL position doesn't move. The takeover waits
//     until the replay is known to reach that position (observe/wal_check.go).
//  4. The rule "take-over" proposes a new epoch with this node as its primary (propose.go). The
//     record's Apply refuses that unless the node was in sync.
//  5. The rules "promote", "open-session", "commit-epoch" and "start-engine" make PostgreSQL and
//     the engine ready.
//  6. Nothing in decide/gate.go keeps the gate closed anymore, and the agent opens it.
//
// A switchover and a forced promotion end with the same steps; see package control.
// decide/restart.go has what a restarted node does first.

// freeze stops replication from the primary and notes the position at which it stopped.
func freeze(ctx context.Context, n *datanode.Node) error {
	setUpstream(n, state.Unclear)
	at, err := n.Postgres.Freeze(ctx)
	if err != nil {
		return err
	}

	n.Update(func(s *state.State, now time.Time) { s.Froze(at, now) })
	n.CheckWAL.Send()
	return nil
}

// promote makes PostgreSQL read-write in the record's epoch.
func promote(ctx context.Context, n *datanode.Node) error {
	rec, _ := n.Store.Record()
	if rec.Primary != n.Self {
		return state.ErrNotNow
	}
	if err := n.Postgres.SkipTimelines(ctx, rec.EpochState().TimelinesToSkip); err != nil {
		return err
	}
	n.Update(func(s *state.State, _ time.Time) { s.PromotionBegins() })
	if s := n.State(); s.PromotionsKeepFailing() {
		return promoteToRepair(ctx, n, rec.Epoch)
	}
	n.Engine.AnnounceEngine() // both take time
	timeline, switchLSN, err := n.Postgres.Promote(ctx, rec.Epoch)
	if errors.Is(err, postgres.ErrUnknownOutcome) && damage.IsRefusal(err) {
		// It may refuse observations too, and would then count as a standby forever.
		err = errors.Join(err, stop(ctx, n))
	}
	n.Update(func(s *state.State, now time.Time) {
		s.PromotionEnded(err, now)
		if err == nil {
			s.Promoted(rec.Epoch, timeline, switchLSN)
		} else if errors.Is(err, postgres.ErrNotFrozen) {
			s.UpstreamChanged(state.Unclear, now)
		}
	})
	if err == nil {
		n.Log.Info("PostgreSQL is promoted", "phase", "promoted", "epoch", rec.Epoch, "timeline", timeline,
			"switchLSN", switchLSN.String())
	}
	return err
}

// promoteToRepair leaves PostgreSQL stopped, like a promotion that was interrupted.
func promoteToRepair(ctx context.Context, n *datanode.Node, epoch uint64) error {
	n.Log.Warn("PostgreSQL keeps failing when it is promoted: checking its catalogs, and restarting it",
		"phase", "promote_to_repair")
	err := n.Postgres.PromoteToRepair(ctx, epoch)
	n.Update(func(s *state.State, _ time.Time) { s.RepairEnded() })
	return cmp.Or(err, state.ErrNotNow)
}

// openSession begins a new generation. Its sentinel detects the end of PostgreSQL's shared memory
// before any session can be opened after a restart.
func openSession(ctx context.Context, n *datanode.Node) error {
	n.Engine.StopEngine()
	sentinel, err := n.Postgres.OpenSentinel(ctx)
	if err == nil && !n.BeginSession(sentinel) {
		return state.ErrNotNow
	}
	return err
}

// commitEpoch writes the epoch's row. Once that commit is durable on the standby too, so is
// everything before it. It is the barrier that the gate waits for.
func commitEpoch(ctx context.Context, n *datanode.Node) error {
	p := n.State().Primary
	if err := n.Postgres.CommitEpoch(ctx, p.Epoch, n.Self, p.Timeline); err != nil {
		return err
	}
	n.Transact(func(v *datanode.View) {
		if v.InSession(p.Generation) {
			// It has just written, so earlier failed probes don't count.
			v.Primary.Session.EpochCommitted, v.Primary.WritesFailingSince = true, time.Time{}
		}
	})
	return nil
}

// startEngine starts the etcd engine on the promoted PostgreSQL.
func startEngine(ctx context.Context, n *datanode.Node) error {
	v := n.View()
	s := datanode.Session{Epoch: v.Primary.Epoch, Generation: v.Primary.Generation, Forced: v.HistoryForked(v.Record)}
	salvages := v.In.Request.AcceptLoss && v.In.Local.Disk.Damage == damage.Keys
	if salvages {
		if err := n.Engine.SalvageTable(ctx); err != nil {
			return err
		}
		s.Forced = true // clients may have seen what is lost
	}
	// A primary that reads a lost page marks its index entries as dead, and WAL has brought that here.
	if v.In.Local.TookOverAt != 0 && v.In.Peer.Disk.Damage > damage.Applications && v.Primary.Setup.Last == nil {
		n.LogFailure(ctx, "rebuild the table's indexes", n.Engine.ReindexTable(ctx))
	}
	if err := n.Engine.StartEngine(ctx, s); err != nil {
		n.NoteDamage(damage.FoundBy(damage.TableLoad, err))
		// A canceled commit becomes visible without being replicated, so the next start needs another
		// barrier.
		if ctx.Err() != nil {
			n.Update(func(s *state.State, _ time.Time) { s.Primary.Session.EpochCommitted = false })
		}
		return err
	}
	if salvages { // only now, so that a crash doesn't skip the jump
		n.Update(func(s *state.State, _ time.Time) { s.Run.Table = state.Table{} })
		n.TableReplaced()
	}
	n.Log.Info("the engine is ready", "phase", "engine_ready", "epoch", s.Epoch) // before the gate opens
	n.Transact(func(v *datanode.View) {
		v.Postgres.ReplicaEpoch = max(v.Postgres.ReplicaEpoch, s.Epoch)
		if v.InSession(s.Generation) {
			v.Primary.Session.Engine, v.Primary.Setup = true, state.Failure{}
		}
	})
	return nil
}
