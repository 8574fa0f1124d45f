// Package quota keeps the keys within the servers' memory. It judges by the index's own estimate,
// which doesn't depend on the garbage collector or on other work.
//
// Both servers hold all keys, and load them at each start. So keys that didn't fit would crash both,
// again and again, and nobody could delete any.
package quota

import "kineshim/kineshim/mvcc"

// Memory describes the server with less memory.
type Memory struct {
	Server string
	Bytes  int64
	// Compared is false while the other server's memory is unknown. Server is then this one.
	Compared bool
}

// memoryPerKeyByte is how much memory a byte of the index needs. The heap grows to twice the live data in
// a burst, which is then Go's soft limit. The other half is for PostgreSQL and k3s.
const memoryPerKeyByte = 4

// Shares of the limit, in percent.
const (
	warnPercent = 70
	// resumePercent keeps a refusal from flapping.
	resumePercent = 95
	// allowancePercent of their size is the limit for keys that were over the regular one from the start.
	allowancePercent = 110
	// minHistoryPercent isn't compacted. Otherwise keys at the limit would cancel every paginated list,
	// including those that are needed to delete them.
	minHistoryPercent = 5
	// ceilingPercent is reached if history grows faster than it is deleted.
	ceilingPercent = 125
	// restorePercent still loads safely. A cluster must be able to restore its own backup.
	restorePercent = 150
)

func percentOf(bytes, percent int64) int64 { return bytes * percent / 100 }

// limits has the decisions about sizes.
type limits struct {
	memory Memory
	// baseline is kinetable.QuotaState.BaselineBytes.
	baseline int64
}

func (l limits) regular() int64 { return l.memory.Bytes / memoryPerKeyByte }

// effective is the regular limit, or the allowance for keys that were over it from the start.
func (l limits) effective() int64 {
	if l.baseline > l.regular() {
		return percentOf(l.baseline, allowancePercent)
	}
	return l.regular()
}

func (l limits) warns(size mvcc.Size) bool {
	return size.Total() >= percentOf(l.regular(), warnPercent)
}

// endsBaseline reports whether no allowance will be needed. The other server may turn out to be smaller.
func (l limits) endsBaseline(size mvcc.Size) bool { return l.memory.Compared && !l.warns(size) }

// isFull reports whether the existing keys have reached the limit. wasFull is the previous result.
func (l limits) isFull(size mvcc.Size, wasFull bool) bool {
	if wasFull {
		return size.Keys >= percentOf(l.effective(), resumePercent)
	}
	return size.Keys >= l.effective()
}

func (l limits) needsCompaction(size mvcc.Size) bool {
	return size.Total() > l.effective() && size.History >= percentOf(l.effective(), minHistoryPercent)
}

func (l limits) isOverCeiling(size mvcc.Size) bool {
	return size.Total() >= percentOf(l.effective(), ceilingPercent)
}

// restorable returns the largest size that a snapshot's keys may have. Those in memory evidently fit.
func (l limits) restorable(size mvcc.Size) int64 {
	return max(percentOf(l.regular(), restorePercent), l.effective(), size.Keys)
}

// deletable returns the working memory for one request's deletions. Together with the index and the
// collector's headroom, it stays within Go's soft limit.
func (l limits) deletable(size mvcc.Size) int64 {
	return max(l.memory.Bytes/8*3-size.Total(), l.alwaysDeletable())
}

// alwaysDeletable lets an operator delete keys that are far over the limit.
func (l limits) alwaysDeletable() int64 { return l.memory.Bytes / 16 }
