package compaction

import (
	"context"
	"time"

	"kineshim/internal/timers"
	"kineshim/kineshim/mvcc"
)

// Compaction and defragmentation write about as much WAL as the size of the rows, because of
// full-page writes. While disk space is tight, they also pause longer, and wait for the standby.
const (
	// deleteBytes limits the values of one deletion. Clients' commits queue behind its WAL, and if
	// they wait too long, the primary goes solo. This much takes 0.35 s at 100 Mbit/s.
	deleteBytes = 4 << 20
	// maxTightPause limits the pause after a transaction.
	maxTightPause = time.Second
	// slotMargin is how much more WAL an absent standby's slot must be able to keep.
	slotMargin = 256 << 20
	// standbyGrace is enough for a reboot and a rewind. standbyPoll is the polling interval.
	standbyGrace, standbyPoll = 2 * time.Minute, 500 * time.Millisecond
)

// deletionSize returns how many of the rows to delete in one transaction.
func (c *Compactor) deletionSize(ctx context.Context, dead []mvcc.Outdated) (int, error) {
	if len(dead) == 0 {
		return deleteAtOnce, nil
	}

	lengths, err := c.Store.ValueLengths(ctx, rowIDs(dead[:min(len(dead), deleteAtOnce)]))
	if err != nil {
		return 0, err
	}

	var bytes int64
	for n, length := range lengths {
		bytes += length
		if bytes >= deleteBytes {
			return n + 1, nil
		}
	}
	return deleteAtOnce, nil
}

// pauseAfter returns the pause after a background transaction. If disk space is tight, checkpoints
// on both servers need the time to recycle its WAL.
func (c *Compactor) pauseAfter(took time.Duration) time.Duration {
	if !c.Space.Tight() {
		return deletePause
	}
	return min(max(2*took, deletePause), maxTightPause)
}

// awaitStandby gives an absent standby time to return before background work overruns its slot. It
// would then need to be re-cloned, for which its disk probably has no space. An error is left for
// the work itself to report.
func (c *Compactor) awaitStandby(ctx context.Context) {
	for c.Space.Tight() {
		if atRisk, err := c.Store.StandbyAtRisk(ctx, slotMargin); err != nil || !atRisk {
			c.standbyAbsent.Store(nil)
			return
		}
		now := time.Now()
		if c.standbyAbsent.CompareAndSwap(nil, &now) {
			c.Log.Info("compaction and defragmentation are waiting for the standby: little disk space is left for its WAL",
				"timeout", standbyGrace)
		}
		since := c.standbyAbsent.Load()
		if since != nil && now.Sub(*since) > standbyGrace || !timers.Sleep(ctx, standbyPoll) {
			return
		}
	}
}
