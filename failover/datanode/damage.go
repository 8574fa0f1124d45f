package datanode

import (
	"time"

	"kineshim/failover/state"
	"kineshim/internal/damage"
)

// Suspect takes an error that may mean damage, and asks for a scrub to confirm it. An error with a
// damage.Finding is recorded instead. It doesn't block.
func (n *Node) Suspect(err error) {
	if damage.In(err).Scope != damage.None {
		n.Go(func() { n.NoteDamage(err) })
		return
	}
	var first bool
	if n.Update(func(s *state.State, now time.Time) { first = s.Suspect(now) }); first {
		n.Log.Warn("a read has failed: verifying the data", "error", err)
		n.Scrub.Send()
	}
}

// NoteDamage records the finding in an error, if it has one that is worse than what was known.
func (n *Node) NoteDamage(err error) {
	f := damage.In(err)
	var worse bool
	if n.Update(func(s *state.State, _ time.Time) { worse = s.Postgres.Damaged(f) }); !worse {
		return
	}
	n.Push.Send()
	n.Decide.Send()
	n.Log.Error("this node's data is damaged: check the disk", "scope", f.Scope.String(), "found", f.What,
		"dir", n.DataDir)
	if err := n.Postgres.MarkDamaged(f); err != nil {
		n.Log.Warn("can't record the damage; after a restart it must be found again", "error", err)
	}
}

// ClearDamage forgets known damage, because the damaged data has been replaced or has passed a scrub.
func (n *Node) ClearDamage() {
	var was damage.Finding
	n.Update(func(s *state.State, _ time.Time) {
		was, s.Postgres.Data.Damage = s.Postgres.Data.Damage, damage.Finding{}
	})
	if was.Scope == damage.None {
		return
	}
	n.Push.Send()
	n.Decide.Send()
	n.Log.Info("the damaged data is gone", "found", was.What)
	if err := n.Postgres.MarkDamaged(damage.Finding{}); err != nil {
		n.Log.Warn("can't remove the record of the damage", "error", err)
	}
}

// TableReplaced notes that the table has new files, so its keys are right. Any known damage may also
// be elsewhere, so it stands until a scrub has passed.
func (n *Node) TableReplaced() {
	var f damage.Finding
	n.Update(func(s *state.State, _ time.Time) {
		known := &s.Postgres.Data.Damage
		known.Scope, s.Requests.AcceptLoss = min(known.Scope, damage.Files), false
		f = *known
	})
	if f.Scope == damage.None {
		return
	}
	n.Decide.Send()
	if err := n.Postgres.MarkDamaged(f); err != nil {
		n.Log.Warn("can't update the record of the damage", "error", err)
	}
	n.RequestScrub()
}

// RequestScrub starts a scrub as soon as one can run. It returns the count that Scrubs.Finished has
// reached when that one is over.
func (n *Node) RequestScrub() (number uint64) {
	n.Update(func(s *state.State, now time.Time) {
		s.Scrubs.ScrubBy(now)
		number = s.Scrubs.Started + 1
	})
	n.Scrub.Send()
	return number
}
