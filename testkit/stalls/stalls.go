// Package stalls detects when this machine runs nothing for a while, so that a test doesn't blame
// the product for the machine's pause.
package stalls

import (
	"context"
	"sync"
	"time"
)

// Detector measures by how much its own timer is late. Its zero value is ready for Run.
type Detector struct {
	mu     sync.Mutex // guards stalls
	stalls []stall
}

type stall struct {
	end    time.Time
	length time.Duration
}

const (
	interval = 10 * time.Millisecond
	// shortest is the shortest delay that counts: the scheduler alone causes a few milliseconds.
	shortest = 50 * time.Millisecond
)

// Run measures until ctx is canceled.
func (d *Detector) Run(ctx context.Context) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for last := time.Now(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		now := time.Now()
		if late := now.Sub(last) - interval; late > shortest {
			d.mu.Lock()
			d.stalls = append(d.stalls, stall{now, late})
			d.mu.Unlock()
		}
		last = now
	}
}

// Since returns the total length of all stalls that ended after an instant. It's the sum because an
// operation of several steps can be held up at each of them.
func (d *Detector) Since(t time.Time) (total time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.stalls {
		if s.end.After(t) {
			total += s.length
		}
	}
	return total
}
