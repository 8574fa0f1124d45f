package snapshots

import (
	"context"
	"time"

	"kineshim/kineshim/snapshot"
)

var ErrSlowClient = errSlowClient

// StallSnapshot reads the rows of a snapshot. After the first one, it lets the hold expire and
// calls meanwhile.
func (m *Manager) StallSnapshot(ctx context.Context, meanwhile func() error) error {
	held := newTimedHold(m.Keys.Hold(), time.Minute)
	defer held.end()
	c, err := m.snapshotPoint(ctx)
	if err != nil {
		return err
	}
	stalled := false
	return m.withValues(ctx, c, &blobWriter{each: held.extend, last: time.Now()}, func(snapshot.Row) error {
		if stalled {
			return nil
		}
		stalled = true
		held.timer.Reset(0)
		for !held.expired.Load() {
			time.Sleep(time.Millisecond)
		}
		return meanwhile()
	})
}
