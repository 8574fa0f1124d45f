package cutover

import (
	"context"
	"errors"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/peer"
	"kineshim/failover/state"
)

// cleanEvery is how often the primary checks whether the standby's copy has ended or was aborted.
const cleanEvery, cleanTimeout = 2 * time.Second, 20 * time.Second

// StartCleanup removes what upgrades leave behind, in either role, until ctx is done.
func StartCleanup(ctx context.Context, n *datanode.Node) {
	n.Go(func() {
		datanode.Every(ctx, datanode.InspectEvery, func(ctx context.Context) { removeLeftovers(ctx, n) })
	})
	if n.Copies != nil {
		n.Go(func() { datanode.Every(ctx, cleanEvery, (&source{node: n}).clean) })
	}
}

// PeerCopies reports whether the other data node is copying this one's databases, for which it needs
// more privileges than usual.
func PeerCopies(n *datanode.Node) bool {
	p := n.State().Peer
	return p.Last.GetUpgradingTo() != 0 && p.Reachable(n.Timing.Silence, n.Now())
}

// source is the primary as the source of the standby's copy.
type source struct {
	node *datanode.Node
	// dirty: a copy may have left something here, perhaps on an earlier primary.
	dirty bool
	epoch uint64
	// announced is true if the standby's last report had a copy, at the previous check.
	announced bool
}

// clean keeps a copy from blocking this primary's clients. Once no copy is being made, it terminates
// the copy's sessions and removes what was created for it.
func (c *source) clean(ctx context.Context) {
	n := c.node
	copying, s := PeerCopies(n), n.State()

	// A standby may begin a copy and die between two checks.
	announced := s.Peer.Last.GetUpgradingTo() != 0
	c.dirty = c.dirty || copying || announced != c.announced || s.Primary.Epoch != c.epoch
	c.announced, c.epoch = announced, s.Primary.Epoch
	if !c.dirty || s.Role() != decide.Primary {
		return
	}
	attempt, cancel := context.WithTimeout(ctx, cleanTimeout)
	defer cancel()
	if copying {
		sessions, err := n.Copies.TerminateBlockers(attempt)
		if sessions > 0 {
			n.Log.Warn("terminated sessions of the standby's copy that blocked clients; run the upgrade again if it fails",
				"sessions", sessions)
		}
		n.LogFailure(ctx, "checking the locks of the standby's copy failed; retrying", err)
		return
	}
	sessions, err := n.Copies.CleanSource(attempt)
	if sessions > 0 {
		n.Log.Info("terminated the sessions of an abandoned copy", "sessions", sessions)
	}
	n.LogFailure(ctx, "cleanup after the standby's copy failed; retrying", err)
	c.dirty = err != nil || sessions > 0 // one of them may still have committed a publication
}

// removeLeftovers removes the data that a new database has replaced. It also removes copies that
// were aborted or that an earlier process left, once it is certain that the cluster hasn't moved to
// them: some node answers clients with the old database.
func removeLeftovers(ctx context.Context, n *datanode.Node) {
	n.LogFailure(ctx, "removing the replaced data failed; retrying", n.Postgres.RemoveReplaced(ctx))
	v := n.View()
	if !v.Postgres.CopyLeft || v.Requests.UpgradeTo != 0 {
		return
	}
	primary := v.Record.Primary == n.Self
	switch {
	// The copy is the cluster's database, and could not be read last time.
	case primary && v.Postgres.Successor == 0 && v.Postgres.Data.SystemID != v.Record.SystemID:
		if n.Inspect(ctx) == nil {
			n.Decide.Send()
		}
	case primary && v.Admits, !primary && peer.Serves(ctx, n, v.Record.Epoch):
		n.LogFailure(ctx, "removing an unfinished copy of the databases failed; retrying", removeCopy(ctx, n, primary))
	}
}

func removeCopy(ctx context.Context, n *datanode.Node, primary bool) error {
	var busy bool
	n.Update(func(s *state.State, _ time.Time) {
		if busy = s.Requests.UpgradeTo != 0; !busy {
			s.Requests.UpgradeTo, s.Requests.UpgradeStep = n.Postgres.Major(), "removing an unfinished copy"
		}
	})
	if busy {
		return nil
	}
	defer endUpgrade(n)
	c, err := n.Copies.Open(0)
	switch {
	case err != nil:
	case primary:
		err = datanode.WithTimeout(ctx, abandonTimeout, c.Remove)
	default:
		peer.Exchange(ctx, n) // the primary admits this node's sessions from now on
		err = datanode.WithTimeout(ctx, abandonTimeout, c.Abandon)
	}
	return errors.Join(err, n.Inspect(ctx))
}
