package state

import (
	"time"

	"kineshim/internal/damage"
)

const (
	// catalogCheckAfter lets the first writes and the promotion's checkpoint go first.
	catalogCheckAfter = 2 * time.Second
	// catalogCheckRetry is short, because the node may be unable to serve meanwhile.
	catalogCheckRetry = time.Second
	// awaitedAttempts is how often the check may fail before scrubs and findings stop waiting for it.
	awaitedAttempts = 3
	// lateErrorWithin is how long after the check an earlier read may still report its error.
	lateErrorWithin = time.Second
)

// CatalogCheck schedules the check of the catalogs' indexes that follows each promotion. The old primary
// may have marked their entries as dead, and failed before it could report its damage.
type CatalogCheck struct {
	// due is zero once the check has passed.
	due, passedAt time.Time
	failures      int
	retry         backoff
}

// Plan notes a promotion.
func (c *CatalogCheck) Plan(now time.Time) { *c = CatalogCheck{due: now.Add(catalogCheckAfter)} }

// End takes the result of a check, and what c was when that began.
func (c *CatalogCheck) End(before CatalogCheck, err error, now time.Time) {
	switch {
	case !c.due.Equal(before.due): // PostgreSQL has been restarted
	case err != nil:
		c.failures++
		c.retry.failed(err, catalogCheckRetry, now)
	default:
		*c = CatalogCheck{passedAt: now}
	}
}

// awaited holds back whatever would report the marks as damage.
func (c *CatalogCheck) awaited() bool { return !c.due.IsZero() && c.failures < awaitedAttempts }

// MayMissCatalogRows reports whether marks may have affected a read that has just ended.
func (p *Primary) MayMissCatalogRows(now time.Time) bool {
	return p.Promoting || p.Catalogs.awaited() || now.Before(p.Catalogs.passedAt.Add(lateErrorWithin))
}

// MarksMayExplain reports whether they may have caused a finding. If they haven't, a later read repeats it.
func (p *Primary) MarksMayExplain(finding error, now time.Time) bool {
	return damage.IsInternalError(finding) && p.MayMissCatalogRows(now)
}

// CatalogCheckDue doesn't wait for the node to serve, which the marks can prevent.
func (s *State) CatalogCheckDue(now time.Time) bool {
	c := &s.Primary.Catalogs
	if s.CatalogCheckMustStop() || c.retry.waits(now) {
		return false
	}
	return !now.Before(c.due) || damage.IsRefusal(s.Primary.Setup.Last)
}

// CatalogCheckMustStop reports whether a running check has to give way.
func (s *State) CatalogCheckMustStop() bool {
	return s.Primary.Catalogs.due.IsZero() || s.Requests.yielding()
}
