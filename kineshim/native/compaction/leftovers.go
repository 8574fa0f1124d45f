package compaction

import (
	"context"
	"time"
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
	// PostgreSQL can't delete a row whose TOAST chunks are deleted, until those are vacuumed.
	notify(c.reclaim)
	return nil
}
