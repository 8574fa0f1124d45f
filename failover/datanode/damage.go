package datanode

import (
	"slices"
	"time"

	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/postgres"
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

// NoteDamage records the finding in an error, if it has one.
func (n *Node) NoteDamage(err error) {
	if n.DeferFinding(err) {
		return
	}
	n.Revise(damage.Verdict{}.With(damage.In(err)), nil)
}

// ApplyDamage is NoteDamage for the result of a query, which it may discard as Apply does.
func (n *Node) ApplyDamage(t state.Token, err error) {
	if !n.DeferFinding(err) {
		n.ApplyFindings(t, damage.Verdict{}.With(damage.In(err)), nil)
	}
}

// ApplyFindings is Revise for the result of a check, which it may discard as Apply does.
func (n *Node) ApplyFindings(t state.Token, found, passed damage.Verdict) {
	if s := n.State(); s.Current(t) { // an outdated result isn't logged either
		n.revise(func(event func(*state.State, time.Time)) { n.Apply(t, event) }, found, passed)
	}
}

// Revise records findings, and withdraws those whose checks have passed, in one step.
func (n *Node) Revise(found, passed damage.Verdict) { n.revise(n.Update, found, passed) }

// updater is Update, or Apply with a token.
type updater func(event func(*state.State, time.Time))

func (n *Node) revise(update updater, found, passed damage.Verdict) {
	revise := func(v damage.Verdict) damage.Verdict { return v.Without(passed...).With(found...) }
	known := n.State().Postgres.Data.Damage
	againstDisk := known.Where(func(f damage.Finding) bool { return f.Check != damage.Remedied && !f.RestsOnShortage() })
	// First, so that the alarm about the disk is sent even if the process dies in between.
	if len(revise(known)) == 0 && len(againstDisk) > 0 {
		n.ChangeRepair(func(r *postgres.Repair) { r.WithdrawnAt, r.Withdrawn = n.Now().UTC(), againstDisk.Worst().What })
	}
	for _, f := range found.Without(known...) {
		n.Log.Error("this node's data is damaged: check the disk", "scope", f.Scope.String(), "found", f.What,
			"dir", n.DataDir)
	}
	withdrawn := known.Without(revise(known)...)
	n.Update(func(s *state.State, _ time.Time) { s.ReindexWithdrawn(withdrawn) })
	for _, f := range withdrawn {
		if f.RestsOnShortage() {
			n.Log.Info("a finding is withdrawn, because a shortage had caused it", "found", f.What)
			continue
		}
		n.Log.Warn("a finding is withdrawn, because its check passes now: check the disk", "found", f.What,
			"dir", n.DataDir)
	}
	n.changeVerdict(update, revise)
}

// ClearDamage forgets all findings, because the data has been replaced.
func (n *Node) ClearDamage() {
	n.changeVerdict(n.Update, func(damage.Verdict) damage.Verdict { return nil })
}

// TableReplaced notes that the table has new files, so its keys are right.
func (n *Node) TableReplaced() {
	n.Remedied(func(f damage.Finding) bool { return f.Scope > damage.Applications && f.Check != damage.FileScrub })
	n.Update(func(s *state.State, _ time.Time) { s.Requests.AcceptLoss = false })
}

// Remedied notes that an operator has dealt with some findings. The damage may also be elsewhere, so
// the data counts as damaged until a scrub has ended.
func (n *Node) Remedied(dealtWith func(damage.Finding) bool) {
	if len(n.State().Postgres.Data.Damage) == 0 {
		return
	}
	n.changeVerdict(n.Update, func(v damage.Verdict) damage.Verdict {
		gone := v.Where(dealtWith)
		rest := damage.Finding{Scope: min(gone.Scope(), damage.Files), What: gone.Worst().What, Check: damage.Remedied}
		return v.Without(gone...).With(rest)
	})
	n.RequestScrub()
}

// changeVerdict applies a change at once, and then stores it.
func (n *Node) changeVerdict(update updater, change func(damage.Verdict) damage.Verdict) {
	var before, after damage.Verdict
	update(func(s *state.State, _ time.Time) {
		before = s.Postgres.Data.Damage
		after = change(before)
		s.SetVerdict(after)
	})
	if slices.Equal(before, after) {
		return
	}
	n.Push.Send()
	n.Decide.Send()
	if len(after) == 0 {
		n.Log.Info("the damaged data is gone", "found", before.Worst().What)
	}
	n.marking.Lock()
	defer n.marking.Unlock()
	if err := n.Postgres.MarkDamaged(n.State().Postgres.Data.Damage); err != nil {
		n.Log.Warn("can't update the record of the damage; a restart returns to the old one", "error", err)
	}
}

// ChangeRepair changes the record of how damage has ended, and stores it.
func (n *Node) ChangeRepair(change func(*postgres.Repair)) {
	n.Update(func(s *state.State, _ time.Time) { change(&s.Postgres.Data.Repair) })
	n.StoreRepair()
}

// StoreRepair stores the record of how damage has ended. If that fails, it lasts until the process
// exits.
func (n *Node) StoreRepair() {
	n.marking.Lock()
	defer n.marking.Unlock()
	if err := n.Postgres.MarkRepaired(n.State().Postgres.Data.Repair); err != nil {
		n.Log.Warn("can't record the repair", "error", err)
	}
}

// RequestScrub starts a scrub as soon as one can run. It returns the count that Scrubs.Finished has
// reached when that one is over.
func (n *Node) RequestScrub() (number uint64) {
	n.Update(func(s *state.State, now time.Time) { number = s.Scrubs.Request(now) })
	n.Scrub.Send()
	return number
}
