package scrub

import (
	"context"
	"time"

	"kineshim/internal/damage"
)

// restBytes is how much is read between two pauses.
const restBytes = 1 << 20

// throttle paces a scrub, and reports its progress.
type throttle struct {
	pace     damage.Pace
	progress damage.Progress
	// rested is when the last pause ended, and restedBytes how much had been read by then.
	rested                             time.Time
	doneBytes, restedBytes, totalBytes uint64
}

func newThrottle(req damage.Request) throttle {
	return throttle{pace: req.Pace, progress: req.Progress, rested: time.Now()}
}

// advance counts bytes that were read, and pauses after each restBytes.
func (t *throttle) advance(ctx context.Context, bytes int) error {
	t.doneBytes += uint64(bytes)
	if t.doneBytes-t.restedBytes < restBytes {
		return ctx.Err()
	}
	return t.rest(ctx)
}

// rest reports the progress, and pauses in proportion to the time since the last pause.
func (t *throttle) rest(ctx context.Context) error {
	if t.progress != nil {
		t.progress("checking tables", t.doneBytes, max(t.doneBytes, t.totalBytes))
	}
	err := t.pace.Rest(ctx, t.rested)
	t.rested, t.restedBytes = time.Now(), t.doneBytes
	return err
}
