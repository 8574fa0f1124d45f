package datanode

import (
	"time"

	"kineshim/failover/state"
	"kineshim/internal/damage"
)

// SuspectCatalogs requests the repair of the catalogs' indexes; see state.Primary.SuspectCatalogs.
func (n *Node) SuspectCatalogs(symptom error) (marksMayExplain bool) {
	var first bool
	n.Update(func(s *state.State, now time.Time) {
		wasDue := s.CatalogRepairDue(now)
		marksMayExplain = s.Primary.SuspectCatalogs(now)
		first = !wasDue && s.CatalogRepairDue(now)
	})

	if first {
		n.Log.Info("a failure may come from the catalogs' indexes", "error", symptom)
		n.Scrub.Send()
	}
	return marksMayExplain
}

// NoteRefusal takes the result of one of our own logins or statements. If PostgreSQL has refused
// it, that is a symptom of marks in the catalogs' indexes. A timeout or a lost connection isn't.
func (n *Node) NoteRefusal(err error) {
	if damage.IsRefusal(err) {
		n.SuspectCatalogs(err)
	}
}

// DeferFinding reports whether the finding in an error must wait for the repair of the catalogs. It
// then requests a scrub, which repeats the finding if the repair doesn't remove its cause.
func (n *Node) DeferFinding(err error) (deferred bool) {
	if !damage.IsInternalError(err) || !n.SuspectCatalogs(err) {
		return false
	}

	n.Update(func(s *state.State, now time.Time) { s.Suspect(now) })
	return true
}
