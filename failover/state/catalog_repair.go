package state

import "time"

// A primary that reads a lost page of a catalog marks the index entries of its rows as dead, and
// WAL carries the marks to the standby. PostgreSQL ignores them in recovery. After a promotion they
// hide intact rows, so that logins and lookups fail on the only good copy. That must lead to a
// repair of the indexes, and not to a verdict of damage.

const (
	// catalogRepairRetry is short, because the node may be unable to serve meanwhile.
	catalogRepairRetry = time.Second
	// Scrubs and findings wait for the repair until it has failed awaitedCatalogRepairs times, and
	// for at most CatalogRepairTimeout, which also limits each attempt. One takes a few seconds.
	awaitedCatalogRepairs = 3
	CatalogRepairTimeout  = 2 * time.Minute
	// lateErrorWithin is how long after the repair an earlier read may still report its error.
	lateErrorWithin = time.Second
)

// CatalogRepair schedules the repair of the catalogs' indexes, for one start of PostgreSQL. Only a
// symptom requests it. One success is enough, because a promoted server receives no more marks.
type CatalogRepair struct {
	// The times of the promotion, the first symptom and the successful repair are zero until then.
	promotedAt, suspectedAt, passedAt time.Time

	failures int
	retry    backoff
}

// pending reports whether a symptom has requested the repair, and no attempt has succeeded.
func (c *CatalogRepair) pending() bool { return !c.suspectedAt.IsZero() && c.passedAt.IsZero() }

// awaited reports whether scrubs and findings must wait for the repair.
func (c *CatalogRepair) awaited(now time.Time) bool {
	return c.pending() && c.failures < awaitedCatalogRepairs && now.Sub(c.suspectedAt) < CatalogRepairTimeout
}

// End takes the result of an attempt.
func (c *CatalogRepair) End(err error, now time.Time) {
	if err != nil {
		c.failures++
		c.retry.failed(err, catalogRepairRetry, now)
		return
	}
	c.passedAt = now
}

// SuspectCatalogs takes a symptom, such as a failed login or lookup, and requests the repair. It
// reports whether marks may explain the symptom, which then must not count as damage.
func (p *Primary) SuspectCatalogs(now time.Time) (marksMayExplain bool) {
	repair := &p.Catalogs
	if inRecovery := !p.Promoting && repair.promotedAt.IsZero(); inRecovery {
		return false
	}

	if repair.suspectedAt.IsZero() {
		repair.suspectedAt = now
	}

	mayPredateRepair := now.Before(repair.passedAt.Add(lateErrorWithin))
	return repair.awaited(now) || mayPredateRepair
}

// CatalogRepairDue doesn't wait for the node to serve, which the marks can prevent.
func (s *State) CatalogRepairDue(now time.Time) bool {
	return !s.CatalogRepairMustStop() && !s.Primary.Catalogs.retry.waits(now)
}

// CatalogRepairMustStop reports whether a running repair has to give way.
func (s *State) CatalogRepairMustStop() bool {
	repair := &s.Primary.Catalogs
	return repair.promotedAt.IsZero() || !repair.pending() || s.Requests.yielding()
}
