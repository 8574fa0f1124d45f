// Package walpace keeps bulk work from writing WAL faster than the standby stores it. Every commit
// waits for all earlier WAL, and a primary whose commits wait too long goes solo.
package walpace

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kineshim/internal/timers"
)

const (
	// MaxBacklog is the WAL that the standby may lack before bulk work waits. It takes 0.2 s at 100 Mbit/s.
	MaxBacklog = 2 << 20
	// maxVacuumBacklog is higher, because a vacuum can't wait, and must begin again.
	maxVacuumBacklog = 2 * MaxBacklog
	// poll is the time between two measurements, and patience limits one wait.
	poll, patience = 5 * time.Millisecond, 2 * time.Second
)

// Backlog measures the WAL that commits would queue behind, in bytes. It returns 0 if that is unknown, or
// if commits don't wait for the standby.
type Backlog func(context.Context) int64

// None is the Backlog of a server without a standby.
func None(context.Context) int64 { return 0 }

// Wait delays the next step of bulk work while the backlog exceeds MaxBacklog. Bulk reads need it too,
// because setting a hint bit can log the whole page. It gives up after 2 s, so the work always makes progress.
func (b Backlog) Wait(ctx context.Context) { b.waitBelow(ctx, MaxBacklog) }

// waitBelow returns the last measurement.
func (b Backlog) waitBelow(ctx context.Context, limit int64) int64 {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	for {
		bytes := b(ctx)
		if bytes <= limit || !timers.Sleep(ctx, poll) {
			return bytes
		}
	}
}

// Rate limits how fast a VACUUM or an ANALYZE changes pages, in MB/s. Each of them may go into the WAL.
type Rate int

const (
	// Fastest adds less than MaxBacklog between two measurements.
	Fastest Rate = 160
	// usualLink suits 100 Mbit/s. It is tried before any lower rate, because one measurement can be unlucky.
	usualLink Rate = 8
	// Slowest is the least that PostgreSQL allows with a delay of 1 ms, which it extends to at most 4 ms.
	Slowest Rate = 2
)

// SQL sets the rate for a session. A page that costs the whole limit takes 1 ms, which is 8 MB/s.
func (r Rate) SQL() string {
	const costLimit, ratePerLimit = 200, 8
	return fmt.Sprintf("SET vacuum_cost_delay = 1; SET vacuum_cost_limit = %d; SET vacuum_cost_page_dirty = %d",
		costLimit, costLimit*ratePerLimit/r)
}

// Vacuum runs a VACUUM or an ANALYZE at a rate. It must be safe to cancel, and to run again.
type Vacuum func(context.Context, Rate) error

// Pace chooses the rate of a Vacuum, and runs it.
type Pace func(context.Context, Vacuum) error

// Fixed returns a Pace that ignores the standby.
func Fixed(r Rate) Pace {
	return func(ctx context.Context, vacuum Vacuum) error { return vacuum(ctx, r) }
}

// UpTo returns a Pace that begins at the limit. A running vacuum can't change its rate. So if the standby
// falls behind, it is canceled, and repeated at a rate that fits how fast the standby has caught up.
// The pages that it has already changed need no further WAL.
func (b Backlog) UpTo(limit Rate) Pace {
	return func(ctx context.Context, vacuum Vacuum) error {
		for rate := limit; rate > Slowest; rate = b.lower(ctx, rate) {
			if tooFast, err := b.watch(ctx, vacuum, rate); !tooFast {
				return err
			}
		}
		return vacuum(ctx, Slowest)
	}
}

// watch runs the vacuum, and reports whether it had to be canceled.
func (b Backlog) watch(ctx context.Context, vacuum Vacuum, rate Rate) (tooFast bool, _ error) {
	b.Wait(ctx) // earlier work must not count against this rate

	attempt, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		defer cancel()
		for !tooFast && timers.Sleep(attempt, poll) {
			tooFast = b(attempt) > maxVacuumBacklog
		}
	})

	err := vacuum(attempt, rate)
	cancel()
	watcher.Wait()
	return tooFast && err != nil && ctx.Err() == nil, err
}

// lower returns at most half of the rate, and leaves clients a third of what the standby can store.
func (b Backlog) lower(ctx context.Context, rate Rate) Rate {
	before := b(ctx)
	began := time.Now()
	stored := before - b.waitBelow(ctx, before/4)

	if took := time.Since(began); before > MaxBacklog && took > 0 {
		standbyRate := float64(stored) / 1e6 / took.Seconds()
		return min(rate/2, max(Rate(standbyRate*2/3), usualLink))
	}
	return rate / 2
}
