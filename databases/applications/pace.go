package applications

import (
	"context"
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timers"
	"kineshim/internal/walpace"
	"kineshim/postgres/replication"
)

const (
	// busyEvery is the time between two measurements while applications send, and idleEvery while they are
	// only connected. A statement can write for hours without sending more.
	busyEvery, idleEvery = 25 * time.Millisecond, time.Second
	// pausedEvery is that time while they wait, which they should only do until the standby has caught up.
	pausedEvery = 5 * time.Millisecond
	// maxPause limits the wait before one read, so that an application can always end its transaction.
	maxPause = 2 * time.Second
	// lagsAfter is how long the backlog must stay too large to be reported.
	lagsAfter = 2 * time.Second
)

// pacer keeps the applications' WAL from piling up in front of the datastore's commits.
type pacer struct {
	// measure returns a zero Backlog if there is nothing to pace.
	measure func(context.Context) (replication.Backlog, error)
	// sent has a value if an application has sent something since the last measurement.
	sent chan struct{}

	mu sync.Mutex // guards the fields below
	// resume is closed when applications may continue; nil while they may.
	resume chan struct{}
	// last is the newest measurement, which has been too large since largeSince; zero: it isn't.
	last       replication.Backlog
	largeSince time.Time
}

func newPacer(measure func(context.Context) (replication.Backlog, error)) *pacer {
	return &pacer{measure: measure, sent: make(chan struct{}, 1)}
}

// pause is pgproxy.Config.Pause.
func (p *pacer) pause(ctx context.Context) {
	select {
	case p.sent <- struct{}{}:
	default:
	}
	p.mu.Lock()
	resume := p.resume
	p.mu.Unlock()
	if resume == nil {
		return
	}
	select {
	case <-resume:
	case <-ctx.Done():
	case <-time.After(maxPause):
	}
}

// run measures until ctx is canceled.
func (p *pacer) run(ctx context.Context) error {
	for next := busyEvery; timers.Sleep(ctx, next); {
		bounded, cancel := context.WithTimeout(ctx, idleEvery)
		b, err := p.measure(bounded)
		if cancel(); err != nil { // applications aren't held for what is unknown; other checks report a failing server
			b = replication.Backlog{}
		}
		if p.note(b) {
			next = pausedEvery
			continue
		}

		next = busyEvery
		select {
		case <-p.sent:
		case <-ctx.Done():
		case <-time.After(idleEvery):
		}
	}
	return nil
}

// note takes a measurement, and reports whether applications are paused.
func (p *pacer) note(b replication.Backlog) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	large := b.Bytes > walpace.MaxBacklog
	switch p.last = b; {
	case !large:
		p.largeSince = time.Time{}
	case p.largeSince.IsZero():
		p.largeSince = time.Now()
	}
	switch paused := large && !b.Solo; {
	case paused && p.resume == nil:
		p.resume = make(chan struct{})
	case !paused && p.resume != nil:
		close(p.resume)
		p.resume = nil
	}
	return p.resume != nil
}

func (p *pacer) condition() health.Condition {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.last.Writer
	if p.largeSince.IsZero() || time.Since(p.largeSince) < lagsAfter || w == nil {
		return health.Pass(healthcode.BulkWrite, "")
	}
	return health.Fail(healthcode.BulkWrite, "",
		observed.BulkWrite{BacklogBytes: p.last.Bytes, PID: int(w.PID), Command: w.Command, Database: w.Database})
}
