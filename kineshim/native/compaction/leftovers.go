package compaction

import (
	"context"
	"slices"
	"time"

	"kineshim/internal/timers"
)

// expediteLeftovers ends the backlog's delay if the index has garbage that the table records as
// deleted. A stale page may have brought such rows back, or kine may have missed them.
//
// No read needs them, so they are no reason to stop serving. But their large values may be gone,
// which makes pg_dump fail. The page also reaches the standby, whose scrub would report the rows as
// damage.
func (c *Compactor) expediteLeftovers(ctx context.Context, b *backlog) error {
	oldest, _, err := firstOutdated(ctx, c.Keys.Index, b.revision, 1)
	if err != nil || len(oldest) == 0 {
		return err
	}

	sweptID, err := c.Store.SweptID(ctx)
	if err != nil || oldest[0].SinceID > sweptID {
		return err
	}

	b.expire(time.Now())
	return nil
}

// vacuumLeftovers lets a deletion succeed that has failed with kinetable.IsValueDeleted.
//
// VACUUM stops before the TOAST table if it meets a row that is older than the table's
// relfrozenxid, as a stale page's rows can be. So the garbage first gets new row versions.
//
// RunTidy can't do this, because a defragmentation waits for the deletion with vacuum held.
func (c *Compactor) vacuumLeftovers(ctx context.Context, revision int64) error {
	if !c.garbageTouched {
		c.Log.Warn("rows that a compaction had deleted are back: check the disk")
		if err := c.touchGarbage(ctx, revision); err != nil {
			return err
		}
		c.garbageTouched = true
	}

	return c.changeRows(ctx, func() error { return c.Store.Vacuum(ctx, c.vacuumPace()) })
}

// touchGarbage updates the oldest garbage at the revision, which includes the leftover rows.
func (c *Compactor) touchGarbage(ctx context.Context, revision int64) error {
	dead, _, err := firstOutdated(ctx, c.Keys.Index, revision, sweepAtOnce)
	if err != nil {
		return err
	}

	for some := range slices.Chunk(dead, deleteAtOnce) {
		c.awaitStandby(ctx)

		began := time.Now()
		if err := c.changeRows(ctx, func() error { return c.Store.Touch(ctx, rowIDs(some)) }); err != nil {
			return err
		}
		timers.Sleep(ctx, c.pauseAfter(time.Since(began)))
	}
	return nil
}
