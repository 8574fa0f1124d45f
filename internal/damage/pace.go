package damage

import (
	"context"
	"time"

	"kineshim/internal/timers"
)

// Pace is how long a scrub pauses after each read, as a multiple of the read's duration.
type Pace int

const (
	// Urgent is for a scrub that follows a symptom: clients may be getting errors.
	Urgent Pace = 0
	// Gentle leaves clients 80% of the disk and of one CPU.
	Gentle Pace = 4
)

// maxRest limits the pause after a read that was slow for another reason, such as a lock.
const maxRest = 2 * time.Second

// Rest pauses after a read that began at the given time. It returns ctx's error.
func (p Pace) Rest(ctx context.Context, began time.Time) error {
	if p != Urgent {
		timers.Sleep(ctx, min(time.Duration(p)*time.Since(began), maxRest))
	}
	return ctx.Err()
}

// Progress receives a scrub's current step. total is 0 if it isn't known.
type Progress func(step string, done, total uint64)
