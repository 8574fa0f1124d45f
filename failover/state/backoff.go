package state

import "time"

const maxBackoff = time.Hour

// backoff delays an expensive operation that keeps failing.
type backoff struct {
	// err is the last attempt's; nil: none has failed.
	err   error
	pause time.Duration
	until time.Time
}

// failed doubles the pause, which starts at first.
func (b *backoff) failed(err error, first time.Duration, now time.Time) {
	b.err = err
	b.pause = min(max(first, 2*b.pause), maxBackoff)
	b.until = now.Add(b.pause)
}

func (b *backoff) waits(now time.Time) bool { return now.Before(b.until) }
