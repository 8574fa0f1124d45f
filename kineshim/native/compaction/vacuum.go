package compaction

import (
	"context"
	"sync"
	"time"

	"kineshim/internal/timers"
	"kineshim/internal/walpace"
)

const (
	// pacePoll is how often it is checked whether a running vacuum has become urgent.
	pacePoll = time.Second
	// tightDiskRate gives checkpoints the time to recycle the WAL.
	tightDiskRate walpace.Rate = 20
	// catchUpRate is faster than clients write.
	catchUpRate walpace.Rate = 80
)

// urgentRate returns the rate of a vacuum that can't wait for the standby, or 0. Clients have written so
// many bytes since it began.
func (c *Compactor) urgentRate(writtenBytes int64) walpace.Rate {
	switch {
	case c.Space.DiskFull(): // puts are refused until the space is free
		return tightDiskRate
	case writtenBytes >= maxBacklogBytes: // the next deletion is due, so the table would keep growing
		return catchUpRate
	}
	return 0
}

// vacuumPace returns the pace of a vacuum that begins now.
func (c *Compactor) vacuumPace() walpace.Pace {
	if rate := c.urgentRate(0); rate != 0 {
		return walpace.Fixed(rate)
	}
	if c.Space.Tight() {
		return c.Backlog.UpTo(tightDiskRate)
	}
	return c.Backlog.UpTo(walpace.Fastest)
}

// vacuumDeleted frees the space of deleted rows. A running VACUUM can't change its rate, so one that
// becomes urgent is canceled and repeated.
func (c *Compactor) vacuumDeleted(ctx context.Context) error {
	c.awaitStandby(ctx)

	var urgent walpace.Rate
	before := c.Seq.CommittedBytes.Load()
	paced, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		defer cancel()
		for urgent == 0 && timers.Sleep(paced, pacePoll) {
			urgent = c.urgentRate(c.Seq.CommittedBytes.Load() - before)
		}
	})

	err := c.Store.Vacuum(paced, c.vacuumPace())
	cancel()
	watcher.Wait()
	if err == nil || urgent == 0 {
		return err
	}

	c.Log.Info("restarting the vacuum at a higher rate", "diskFull", urgent == tightDiskRate)
	return c.Store.Vacuum(ctx, walpace.Fixed(urgent))
}

// tidy keeps the table's index from growing.
func (c *Compactor) tidy(ctx context.Context) error { return c.Store.Tidy(ctx, c.vacuumPace()) }
