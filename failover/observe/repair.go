package observe

import (
	"context"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/postgres"
)

// This file has the rebuilds of indexes, and the other work around the clone that repairs a standby.

const (
	// cloneSpaceEvery is how soon the free space is checked after a finding. cloneSpaceAgain is the
	// pause between further checks, each of which lists all files.
	cloneSpaceEvery, cloneSpaceAgain = time.Second, 10 * time.Second
	replacedDataEvery                = 5 * time.Second
)

// reindex rebuilds the indexes that damage may have affected, if that is due.
func reindex(ctx context.Context, n *datanode.Node) {
	s := n.State()
	due := s.ReindexDue(n.Now())
	if due.Empty() {
		return
	}
	if due.Table {
		n.Log.Info("rebuilding the table's indexes, because the last clone was damaged too")
		n.LogFailure(ctx, "rebuild the table's indexes", datanode.WithTimeout(ctx, checkTimeout, n.Engine.ReindexTable))
	}
	if len(due.Places) > 0 {
		n.Log.Info("rebuilding the indexes that damage may have affected", "places", due.Places)
		scrubProgress(n)("rebuilding indexes", 0, 0)
	}

	var err error
	if len(due.Places) > 0 || due.Duplicates {
		began := n.Now()
		ctx, cancel := cancelWhen(ctx, n, func(s *state.State) bool {
			return s.ReindexMustStop(n.Now().Sub(began)) || s.CatalogRepairDue(n.Now())
		})
		defer cancel()
		err = n.Postgres.Reindex(ctx, due.Places)
		n.LogFailure(ctx, "rebuild indexes", err)
	}
	n.Update(func(s *state.State, now time.Time) {
		s.EndReindex(due, err, now)
		s.Scrubs.Progress = postgres.Progress{}
	})
}

// spaceChecker finds out whether a damaged standby can be cloned, while it still streams.
type spaceChecker struct{ next time.Time }

func (c *spaceChecker) check(_ context.Context, n *datanode.Node) {
	s := n.State()
	if len(s.Postgres.Data.Damage) == 0 || s.Role() == decide.Primary || s.Clones() {
		return
	}
	if s.Repairs.SpaceChecked && n.Now().Before(c.next) {
		return
	}
	err := n.Postgres.CheckCloneSpace(s.MayOutdoPeer())
	c.next = n.Now().Add(cloneSpaceAgain)
	n.Update(func(s *state.State, _ time.Time) { s.CloneSpaceChecked(err) })
}

// manageReplacedData sets aside or deletes the data that a clone has replaced, and lists what is set aside.
func manageReplacedData(ctx context.Context, n *datanode.Node) {
	switch s := n.State(); {
	case s.PreviousMayBeOnlyCopy():
		n.LogFailure(ctx, "keep the replaced data", n.Postgres.SetPreviousAside())
	case s.PreviousIsExpendable() && n.Disk != nil && n.Disk.State().Low:
		n.LogFailure(ctx, "remove the replaced data", n.Postgres.DiscardPrevious())
	}
	paths, err := n.Postgres.ListSetAside()
	if err != nil {
		n.LogFailure(ctx, "list the data that was set aside", err)
		return
	}
	n.Update(func(s *state.State, _ time.Time) { s.Repairs.SetAside = paths })
}
