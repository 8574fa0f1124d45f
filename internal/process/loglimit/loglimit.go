// Package loglimit rate-limits log lines that clients can trigger. Each reason of each source is
// logged at once, and then, while it persists, at an interval, with the number of lines suppressed.
//
// It has no clock of its own, and its memory is limited however many sources and reasons there are.
package loglimit

import (
	"hash/fnv"
	"sync"
	"time"
)

const (
	// maxSources limits the remembered sources, about 200 bytes each. A whole network of 254 hosts
	// fits, and more lines per minute would be unreadable.
	maxSources = 256
	// maxReasons limits the reasons that are distinguished for one source. A reason may contain what
	// the client has sent, and so be different each time.
	maxReasons = 4

	// EveryMinute is the interval for what clients cause.
	EveryMinute = time.Minute
	// Once logs a reason a single time, until Forget.
	Once = time.Duration(1<<63 - 1)
)

// OtherSources stands for all sources beyond maxSources.
const OtherSources = "others"

// Limiter remembers what was logged. It is safe for concurrent use.
type Limiter struct {
	every time.Duration

	mu      sync.Mutex // guards the fields below
	sources map[string][]reasonState
	// overflow is for the sources beyond maxSources.
	overflow reasonState
	// swept is when old sources were last forgotten.
	swept time.Time
}

// reasonState is the state of one reason of a source.
type reasonState struct {
	// reason is a hash. If two reasons collide, the second isn't logged, which costs one line.
	reason     uint64
	loggedAt   time.Time
	suppressed int // since loggedAt
}

// New returns a Limiter that logs a repeated reason again after every, usually EveryMinute or Once.
func New(every time.Duration) *Limiter {
	return &Limiter{every: every, sources: map[string][]reasonState{}}
}

// Line is Allow's answer.
type Line struct {
	// Due reports that a line should be logged now.
	Due bool
	// Source is the source to name in the line: the one given, or OtherSources.
	Source string
	// Suppressed is the number of lines left out since the last one.
	Suppressed int
}

// Allow counts an event, and reports whether it should be logged.
func (l *Limiter) Allow(now time.Time, source, reason string) Line {
	l.mu.Lock()
	defer l.mu.Unlock()
	known, ok := l.sources[source]
	if !ok && len(l.sources) >= maxSources && !l.sweep(now) {
		return l.overflow.allow(now, l.every, OtherSources)
	}
	h := hash(reason)
	for i := range known {
		if known[i].reason == h {
			return known[i].allow(now, l.every, source)
		}
	}
	if len(known) == maxReasons { // the last one stands for all others
		return known[maxReasons-1].allow(now, l.every, source)
	}
	l.sources[source] = append(known, reasonState{reason: h, loggedAt: now})
	return Line{Due: true, Source: source}
}

// Forget makes the next event of the source a new one, because the previous problem is resolved.
func (l *Limiter) Forget(source string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.sources, source)
}

func (s *reasonState) allow(now time.Time, every time.Duration, source string) Line {
	if !s.loggedAt.IsZero() && now.Sub(s.loggedAt) < every {
		s.suppressed++
		return Line{}
	}
	line := Line{Due: true, Source: source, Suppressed: s.suppressed}
	s.loggedAt, s.suppressed = now, 0
	return line
}

// sweep forgets sources whose next event would be logged anyway, and reports whether that freed a
// slot. It scans all sources, so it runs rarely.
func (l *Limiter) sweep(now time.Time) bool {
	if !l.swept.IsZero() && now.Sub(l.swept) < l.every/8 {
		return false
	}
	l.swept = now
	for source, reasons := range l.sources {
		if expired(now, l.every, reasons) {
			delete(l.sources, source)
		}
	}
	return len(l.sources) < maxSources
}

func expired(now time.Time, every time.Duration, reasons []reasonState) bool {
	for _, s := range reasons {
		if now.Sub(s.loggedAt) < every {
			return false
		}
	}
	return true
}

func hash(reason string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(reason)) // never fails
	return h.Sum64()
}
