package actions

import (
	"context"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
)

// In solo, only the primary is sure to have every acknowledged write, and commits don't wait for
// the standby: kineshim connects to PostgreSQL as a synchronous standby and acknowledges them
// itself. decide/sync_rules.go decides when. The way back to paired:
//
//  1. disconnectSolo makes every commit wait for the standby.
//  2. proveSync shows that the standby has all WAL up to a position taken after that.
//  3. The rule "pair" proposes the change of the record (propose.go).

// connectSolo lets commits through without the standby.
func connectSolo(ctx context.Context, n *datanode.Node) error {
	token := n.Token()
	var allowed bool
	if n.Transact(func(v *datanode.View) { allowed = v.BeginSolo(&v.Env) }); !allowed {
		return state.ErrNotNow
	}
	if err := n.Postgres.ConnectSolo(ctx); err != nil {
		return err
	}
	n.Apply(token, func(s *state.State, now time.Time) { s.SoloConnected(now) })
	n.OnClosed(n.Postgres.SoloLost(), n.Decide.Send)
	return nil
}

// disconnectSolo makes commits wait for the standby.
func disconnectSolo(ctx context.Context, n *datanode.Node) error {
	token := n.Token()
	if err := n.Postgres.DisconnectSolo(ctx); err != nil {
		return err
	}
	n.Apply(token, func(s *state.State, now time.Time) { s.Primary.SoloDisconnected(now) })
	return nil
}

// proveSync proves that commits wait for the standby, and that it has everything so far.
func proveSync(ctx context.Context, n *datanode.Node) error {
	generation := n.State().Primary.Generation
	if _, err := n.Postgres.ProveSync(ctx); err != nil {
		return err
	}
	n.Transact(func(v *datanode.View) {
		if v.InSession(generation) && !v.Solo {
			v.Primary.Session.Proven = true
		}
	})
	return nil
}

// ensureSlot creates the standby's replication slot.
func ensureSlot(ctx context.Context, n *datanode.Node) error {
	token := n.Token()
	if err := n.Postgres.EnsureSlot(ctx); err != nil {
		return err
	}
	n.Apply(token, func(s *state.State, _ time.Time) { s.Primary.Session.Slot, s.Run.Obs.SlotLost = true, false })
	return nil
}

// dropStale terminates walsenders whose standby has disconnected.
func dropStale(ctx context.Context, n *datanode.Node) error {
	count, err := n.Postgres.DropStaleWalsenders(ctx, state.StaleWalsender)
	if count > 0 {
		n.Log.Info("terminated stale walsenders", "count", count)
	}
	return err
}
