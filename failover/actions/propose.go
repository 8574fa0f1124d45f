package actions

import (
	"context"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/record"
)

// propose commits a command and applies what depends on its outcome.
func propose(ctx context.Context, n *datanode.Node, c record.Command) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), datanode.ProposeTimeout)
	defer cancel()
	c.AtUnixMilli = n.Now().UnixMilli()
	switch c.Kind {
	case record.Init:
		c.ClusterID, c.Members = n.ClusterID, n.Members
	case record.Pair:
		if !beginPairing(n, &c) {
			return state.ErrNotNow
		}
	case record.Promote, record.Force:
		noteCause(n, &c)
	case record.Timeline:
		n.Transact(func(v *datanode.View) { c.Why += v.Failovers.TimelineNote(c.Epoch) })
	}
	outcome, err := n.Store.Propose(ctx, c)
	if c.Kind == record.Pair && outcome != datanode.Unknown {
		// The record is applied first, so if it isn't paired, the proposal failed.
		n.Gate.Pairing.Store(false)
	}
	if outcome != datanode.Done {
		return err
	}
	switch c.Kind {
	case record.Promote:
		n.Log.Info("the promotion is committed", "phase", "promote_committed", "epoch", c.Epoch+1)
	case record.Force:
		n.Update(func(s *state.State, _ time.Time) { s.Requests.ForceUntil = time.Time{} })
		n.AcceptCorruptWAL()
	}
	n.Push.Send()
	return nil
}

// noteCause remembers, for the metrics, why a new epoch is proposed. If the primary has asked to be
// relieved, it adds the reason to the command, which raises an alarm. A switchover needs none.
func noteCause(n *datanode.Node, c *record.Command) {
	var relief string
	n.Transact(func(v *datanode.View) {
		relief = v.Peer.Last.GetReliefReason()
		cause, switchover := state.CauseOf(*c, v.Record.Primary, relief), ""
		if cause == state.CauseSwitchover {
			switchover = v.Peer.Last.GetSwitchoverReason()
		}
		v.Failovers.Proposed(c.Epoch+1, cause, switchover)
	})
	if relief != "" && relief != decide.WhySwitchover {
		c.Why = record.WithRelief(c.Why, relief)
	}
}

// beginPairing makes this node act as paired before it proposes to pair. It reports false if the
// conditions for the proposal no longer hold.
func beginPairing(n *datanode.Node, c *record.Command) (began bool) {
	n.Transact(func(v *datanode.View) {
		if began = v.MayPair(&v.Env); !began {
			return
		}
		n.Gate.Pairing.Store(true)
		// Only after a replacement: versions without replacement refuse the field.
		if v.Record.Incarnation > 1 {
			c.ServerID = v.Peer.Last.GetServerId()
		}
	})
	return began
}

// settlePairing waits until the outcome of a proposal to pair is known.
func settlePairing(ctx context.Context, n *datanode.Node) error {
	if err := n.Store.Settle(ctx); err != nil {
		return err
	}
	n.Gate.Pairing.Store(false)
	return nil
}
