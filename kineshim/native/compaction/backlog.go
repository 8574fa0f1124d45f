package compaction

import "time"

// A page of the table holds rows of different lifetimes. Each deletion from it writes the whole page
// to the WAL and to the table, and so does each use of the freed space. Deleting the rows of many
// compactions together pays that once for all of them.
const (
	// DefaultBatch is an hour of Kubernetes' compactions.
	DefaultBatch = 12
	// maxDelay limits the delay if compactions are less frequent.
	maxDelay = time.Hour
	// inheritedDelay keeps the rows that an earlier engine has left out of the way of a failover. Each
	// restart begins it again, so only the limit on old rows applies to an engine that keeps failing.
	inheritedDelay = 10 * time.Minute
	// maxBacklogBytes of writes limit the growth of the table, and the WAL of one deletion.
	maxBacklogBytes = 512 << 20
	// backlogPoll is how often a backlog is compared with its limits.
	backlogPoll = 5 * time.Second
)

// backlog decides when the rows of committed compactions are deleted.
type backlog struct {
	// batch is Config.Batch, and maxRows is Config.MaxOldRows.
	batch, maxRows int

	// revision is that of the newest compaction, and inherited that of an earlier engine's last one.
	revision, inherited int64
	// deadline is zero if nothing is waiting.
	deadline time.Time
	// cleared is the pressure at the last deletion.
	cleared pressure
}

// pressure is what may call for a deletion before its time.
type pressure struct {
	// urgent: a client is waiting, or disk space or memory is tight.
	urgent bool
	// oldRows counts the index's rows that aren't a key's newest.
	oldRows int
	// compactions and written bytes are totals since the engine's start.
	compactions, bytes int64
}

// inherit records the compaction that an earlier engine may not have finished.
func (b *backlog) inherit(revision int64, now time.Time) {
	b.revision = revision
	b.inherited = revision
	if revision > 0 {
		b.deadline = now.Add(inheritedDelay)
	}
}

// expire ends the delay.
func (b *backlog) expire(now time.Time) { b.deadline = now }

// observe records the newest compaction.
func (b *backlog) observe(revision int64, now time.Time) {
	if revision == b.revision {
		return
	}
	b.revision = revision
	if !b.waiting() {
		b.deadline = now.Add(maxDelay)
	}
}

// advanced reports whether this engine has compacted. pressure.compactions can't tell, because a
// compaction is observed before it is counted.
func (b *backlog) advanced() bool { return b.revision > b.inherited }

func (b *backlog) waiting() bool { return !b.deadline.IsZero() }

func (b *backlog) due(p pressure, now time.Time) bool {
	switch {
	case !b.waiting():
		return false
	case p.urgent || p.oldRows >= b.maxRows || p.bytes-b.cleared.bytes >= maxBacklogBytes:
		return true
	}
	return p.compactions-b.cleared.compactions >= int64(b.batch) || !now.Before(b.deadline)
}

// clear records that the rows of all observed compactions are deleted.
func (b *backlog) clear(p pressure) {
	b.deadline = time.Time{}
	b.cleared = p
}
