package datanode

import (
	"cmp"
	"context"
	"time"

	"kineshim/failover/state"
	"kineshim/postgres"
)

// observeTimeout limits a query that a frozen PostgreSQL doesn't answer.
const observeTimeout = 2 * time.Second

// ObservePostgres queries the running PostgreSQL once.
func (n *Node) ObservePostgres(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()

	began, token := n.Now(), n.Token()
	obs, err := n.Postgres.Observe(ctx)
	n.NoteRefusal(err)

	n.Apply(token, func(s *state.State, now time.Time) {
		if err != nil {
			s.ObservationFailed(err, began)
		} else if s.SameUpstream(token) {
			s.Observed(obs, began, now)
		}
	})
	return err
}

// Inspect reads the data directory. After an error it can't be read at the moment, and what was
// known about it remains valid.
func (n *Node) Inspect(ctx context.Context) error {
	data, err := n.Postgres.Inspect(ctx)
	left, successor := false, uint64(0)
	if err == nil {
		left, successor = n.findCopy(ctx, data)
	}
	n.Update(func(s *state.State, _ time.Time) {
		s.Postgres.Inspecting = false
		switch pg := &s.Postgres; {
		case err == nil:
			// The markers may be unwritable, or a finding may just have been withdrawn.
			if s.Run.Up {
				data.Damage = nil
			}
			data.Damage = pg.Data.Damage.With(data.Damage...)
			data.Repair = cmp.Or(pg.Data.Repair, data.Repair)
			pg.Data, pg.Unread, pg.CopyLeft, pg.Successor = data, "", left, successor
		case ctx.Err() == nil:
			pg.Data.Exists, pg.Unread = true, err.Error()
		}
	})
	return err
}

// findCopy reports whether there is a copy of the databases beside this node's data. It returns the
// copy's system identifier if it is complete, or half moved into place. An unreadable copy doesn't
// affect the node's own data: package cutover looks again.
func (n *Node) findCopy(ctx context.Context, d postgres.DataState) (left bool, systemID uint64) {
	half := d.Exists && !d.Complete && d.What == postgres.Upgraded
	if n.Copies == nil || !half && !n.Copies.Exists() {
		return false, 0
	}
	c, err := n.Copies.Open(0)
	if err == nil {
		systemID, err = c.SystemID(ctx)
	}
	if half && err == nil && systemID == 0 { // it has left its place beside the data directory
		return false, d.SystemID
	}
	n.LogFailure(ctx, "can't read a copy of the databases", err)
	return true, systemID
}
