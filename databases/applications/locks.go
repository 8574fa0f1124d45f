package applications

import (
	"context"
	"time"

	"kineshim/internal/health/observed"
	"kineshim/postgres/pgshared"
)

const (
	// A database is never blamed for less than 1/blameShare of the lock table's size.
	blameShare = 10
	// The lock table counts as full unless 1/spareShare of its size is free.
	spareShare = 20
	// recentError is how long a database's own error for lack of memory counts against it.
	recentError = time.Second
)

// checkLocks disconnects the database with the most locks if the table is full. Their number doesn't show
// that: PostgreSQL finds memory for half of the table's size, or for twice as much, depending on its past.
//
// suspect is the database that the previous check has found in that state. One finding isn't enough,
// because another session may have filled the table for a moment, between the measurement and the probe.
func (g *sharedGuard) checkLocks(ctx context.Context, locks pgshared.Table, suspect string) error {
	largest := largestHolding(locks.BySession, g.relay.DatabaseOf)
	if largest.amount < locks.Size/blameShare {
		return nil
	}

	// A transaction that overflows the table releases its locks at once, so a probe would miss it.
	hasOverflowed := largest.amount >= locks.Size/2 && time.Since(g.relay.OutOfMemoryAt(largest.database)) < recentError
	if hasOverflowed {
		g.disconnect(largest.database, largest.sessions, observed.LockTable)
		return nil
	}

	fit, err := g.meter.LocksFit(ctx, locks.Size/spareShare)
	if err != nil || fit {
		return err
	}
	if largest.database == suspect {
		g.disconnect(largest.database, largest.sessions, observed.LockTable)
	} else {
		g.suspect = largest.database
	}
	return nil
}

// checkPredicateLocks needs no probe, because their table has a fixed size.
func (g *sharedGuard) checkPredicateLocks(locks pgshared.Table) {
	if largest := largestHolding(locks.BySession, g.relay.DatabaseOf); largest.amount >= locks.Size {
		g.disconnect(largest.database, largest.sessions, observed.PredicateLockTable)
	}
}
