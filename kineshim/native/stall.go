package native

import "time"

// WritesStalledFor returns how long writes have been waiting without any progress: for a commit, or
// for the sequencer, which may be waiting for a read. A restore pauses writes on purpose, so it
// doesn't count.
func (e *Engine) WritesStalledFor() time.Duration {
	q := e.seq
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case len(q.inFlight) > 0:
		return time.Since(q.inFlight[0].sent)
	case len(q.queue) > 0 && q.paused == 0:
		return time.Since(q.queue[0].queued)
	}
	return 0
}
