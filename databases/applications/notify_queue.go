package applications

import (
	"cmp"
	"maps"
	"slices"

	"kineshim/internal/disk"
	"kineshim/internal/health/observed"
	"kineshim/postgres/pgproxy"
	"kineshim/postgres/pgshared"
)

const (
	// The notification queue may take 1/queueShare of the disk, within these limits. PostgreSQL allows 8 GB.
	minQueueBytes, maxQueueBytes = 16 << 20, 256 << 20
	queueShare                   = 10
)

// queueLimit returns the size at which the queue is full. That is sooner once it has taken half of the
// space that applications had left, so that it doesn't make them all read-only.
func queueLimit(d disk.State) int64 {
	if d.Total == 0 {
		return maxQueueBytes
	}
	return max(minQueueBytes, min(maxQueueBytes, d.Total/queueShare, d.Free-d.StopMark()))
}

// notifyQueue finds the listener that keeps PostgreSQL from deleting notifications. All databases'
// notifications wait for it, so the sender may be innocent. PostgreSQL doesn't show listeners' positions.
type notifyQueue struct {
	bytes int64
	// behind estimates each listener's backlog: how much the queue has grown while that was busy.
	behind map[int]int64
}

// note takes a measurement.
func (q *notifyQueue) note(usage pgshared.Usage, listeners map[int]pgproxy.Listening) {
	growth := max(0, usage.QueueBytes-q.bytes)
	behind := map[int]int64{}
	for pid := range listeners {
		backlog := q.behind[pid]
		if slices.Contains(usage.Busy, pid) {
			backlog += growth
		}
		behind[pid] = min(backlog, usage.QueueBytes)
	}
	q.bytes, q.behind = usage.QueueBytes, behind
}

// holder returns the busy listener that is furthest behind, if that explains half of the queue. One that
// certainly listens comes first. A listener that works off one large transaction isn't blamed, because the
// queue has stopped growing by the time that it can read.
func (q *notifyQueue) holder(busy []int, listeners map[int]pgproxy.Listening) (pid int, found bool) {
	candidates := slices.DeleteFunc(slices.Sorted(maps.Keys(listeners)), func(pid int) bool {
		return !slices.Contains(busy, pid) || q.behind[pid] < q.bytes/2
	})
	if len(candidates) == 0 {
		return 0, false
	}

	return slices.MaxFunc(candidates, func(a, b int) int {
		return cmp.Or(cmp.Compare(listeners[a], listeners[b]), cmp.Compare(q.behind[a], q.behind[b]))
	}), true
}

// checkQueue disconnects the database of the listener that holds a full queue.
func (g *sharedGuard) checkQueue(usage pgshared.Usage) {
	listeners := g.relay.Listeners()
	g.queue.note(usage, listeners)
	if usage.QueueBytes <= minQueueBytes || usage.QueueBytes <= queueLimit(g.disk()) {
		return
	}

	if pid, found := g.queue.holder(usage.Busy, listeners); found {
		g.disconnect(g.relay.DatabaseOf(pid), []int{pid}, observed.NotifyQueue)
		// The queue may stay large until that process has exited, which is no other listener's fault.
		clear(g.queue.behind)
	}
}
