package journald

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

const (
	// patience is how long a line is waited for. Usually it is written by then, so a crash loses none.
	patience = 50 * time.Millisecond
	// maxQueued limits the bytes that wait for output which is blocked.
	maxQueued = 1 << 20
	// flushTimeout limits the wait for them at the exit.
	flushTimeout = 2 * time.Second
)

// Queue keeps a daemon running while its log output is blocked, as by a hung journald or a full pipe. It is
// safe for concurrent use.
type Queue struct {
	to io.Writer

	mu    sync.Mutex // guards the fields below
	lines [][]byte
	// bytes is their size, and dropped counts the lines that didn't fit.
	bytes, dropped int
	// idle is closed when all lines are written; nil if they are. late means that nobody waits for that.
	idle chan struct{}
	late bool
}

// NewQueue returns a queue in front of w. Call Flush before the process exits.
func NewQueue(w io.Writer) *Queue { return &Queue{to: w} }

// Write queues a line. It never fails: there is nowhere to report that.
func (q *Queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	if q.bytes > maxQueued || q.dropped > 0 {
		q.dropped++
	} else {
		q.lines, q.bytes = append(q.lines, slices.Clone(line)), q.bytes+len(line)
	}
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.drain()
	}
	late := q.late
	q.mu.Unlock()
	if !late {
		q.await(patience)
	}
	return len(line), nil
}

// Flush waits briefly until all lines are written.
func (q *Queue) Flush() { q.await(flushTimeout) }

func (q *Queue) await(limit time.Duration) {
	q.mu.Lock()
	idle := q.idle
	q.mu.Unlock()
	if idle == nil {
		return
	}
	select {
	case <-idle:
	case <-time.After(limit):
		q.mu.Lock()
		defer q.mu.Unlock()
		q.late = q.late || q.idle == idle
	}
}

func (q *Queue) drain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines) > 0 || q.dropped > 0 {
		lines := q.lines
		if q.dropped > 0 {
			lines = append(lines, fmt.Appendf(nil, "%d log lines were dropped, because the output was blocked\n", q.dropped))
		}
		q.lines, q.bytes, q.dropped = nil, 0, 0
		q.mu.Unlock()
		for _, line := range lines {
			_, _ = q.to.Write(line)
		}
		q.mu.Lock()
	}
	close(q.idle)
	q.idle, q.late = nil, false
}
