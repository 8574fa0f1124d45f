package liveness

import "time"

// stopwatch measures a silence, in parts that stalls of this process separate. The zero value is stopped.
type stopwatch struct {
	// since is the start of the current part.
	since time.Time
	// longest and total are about the earlier parts.
	longest, total time.Duration
}

func (s *stopwatch) running() bool { return !s.since.IsZero() }

// skip begins a new part after a stall.
func (s *stopwatch) skip(from, to time.Time) {
	if !s.running() {
		return
	}
	part := max(0, from.Sub(s.since))
	s.since, s.longest, s.total = to, max(s.longest, part), s.total+part
}

// elapsed is the longest part, because a stall may hide a sign of life. Half of the total counts too, so
// that an overloaded server still reaches a verdict.
func (s *stopwatch) elapsed(now time.Time) time.Duration {
	if !s.running() {
		return 0
	}
	part := now.Sub(s.since)
	return max(part, s.longest, (s.total+part)/2)
}
