package state

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/damage"
)

// handoverInterval is the least time between a server's automatic switchovers for findings in
// applications' databases. Each one closes all applications' sessions, and a finding that appears
// on whichever server is the primary would move the role back and forth forever.
const handoverInterval = 24 * time.Hour

// countHandover takes an automatic switchover that has just begun, and reports whether the limit
// applies to it. It counts even if it fails, because the attempt interrupts the applications too.
func (s *State) countHandover(why string, now time.Time) (counted bool) {
	data := &s.Postgres.Data
	if why != decide.WhyBetterCopy || data.Damage.Scope() != damage.Applications {
		return false
	}

	data.Repair.HandedOverAt = now // not UTC(), which would drop the monotonic clock's reading
	return true
}

// handedOverRecently reports whether the limit is reached. After a restart, only the wall clock can
// tell. If that was set back a little, the limit holds, but a time far in the future doesn't count.
func (s *State) handedOverRecently(now time.Time) bool {
	return now.Sub(s.Postgres.Data.Repair.HandedOverAt).Abs() < handoverInterval
}

// needsManualHandover reports whether the limit keeps this primary from handing over to a better
// copy.
func (s *State) needsManualHandover(now time.Time) bool {
	own := s.Postgres.Data.Damage.Scope()
	staysPrimary := s.Primary.Session.Engine && s.Requests.SwitchTo == ""
	return staysPrimary && own == damage.Applications && DamageOf(s.Peer.Last) < own && s.handedOverRecently(now)
}
