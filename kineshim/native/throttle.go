package native

import (
	"context"
	"time"

	"kineshim/kineshim/mvcc"
)

// Compaction and defragmentation write about as much WAL as the rows are large, because it has an
// image of each page that they change. While disk space is tight, they are throttled.
const (
	// tightDeleteBytes limits the values of one deletion, and maxTightPause the pause after it.
	tightDeleteBytes = 2 << 20
	maxTightPause    = time.Second
	// slotMargin is how much more WAL an absent standby's slot must be able to keep.
	slotMargin = 256 << 20
	// standbyGrace is enough for a reboot and a rewind. standbyPoll is the interval of checks.
	standbyGrace, standbyPoll = 2 * time.Minute, 500 * time.Millisecond
)

// deletionSize returns how many of the rows to delete in one transaction.
func (e *Engine) deletionSize(ctx context.Context, dead []mvcc.Outdated) (int, error) {
	if len(dead) == 0 || !e.space.tight() {
		return deleteAtOnce, nil
	}
	ids := make([]int64, min(len(dead), deleteAtOnce))
	for n := range ids {
		ids[n] = dead[n].ID
	}
	lengths, err := e.store.ValueLengths(ctx, ids)
	bytes := int64(0)
	for n, length := range lengths {
		if bytes += length; bytes >= tightDeleteBytes {
			return n + 1, nil
		}
	}
	return deleteAtOnce, err
}

// pauseAfter returns the pause after a background transaction. If disk space is tight, checkpoints
// on both servers need the time to recycle its WAL.
func (e *Engine) pauseAfter(took time.Duration) time.Duration {
	if !e.space.tight() {
		return deletePause
	}
	return min(max(2*took, deletePause), maxTightPause)
}

// awaitStandby gives an absent standby time to return before background work overruns its slot. It
// would then need a clone, for which its disk probably has no space. An error is left for the work
// itself to report.
func (e *Engine) awaitStandby(ctx context.Context) {
	for e.space.tight() {
		if atRisk, err := e.store.StandbyAtRisk(ctx, slotMargin); err != nil || !atRisk {
			e.standbyAbsent.Store(nil)
			return
		}
		now := time.Now()
		if e.standbyAbsent.CompareAndSwap(nil, &now) {
			e.log.Info("compaction and defragmentation wait for the standby, because the disk has little space for its WAL",
				"timeout", standbyGrace)
		}
		since := e.standbyAbsent.Load()
		if since != nil && now.Sub(*since) > standbyGrace || !sleep(ctx, standbyPoll) {
			return
		}
	}
}
