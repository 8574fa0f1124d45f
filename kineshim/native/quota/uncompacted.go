package quota

import "time"

const (
	// overdueMinutes without a compaction are far more than Kubernetes' five, and allow for longer intervals.
	// Less history than overdueBytes, about 15,000 revisions, is harmless.
	overdueMinutes, overdueBytes = 180, 1 << 20
	// urgentMinutes are enough if the history takes urgentPercent of the limit. An API server's first
	// compaction comes up to three intervals after its start.
	urgentMinutes, urgentPercent = 20, 25
)

// uncompacted measures how long clients have been writing without compacting. Only minutes with
// writes count, so the time for which k3s is stopped doesn't.
type uncompacted struct {
	minutes int64
	// compacted is the compacted revision during that time. The Guard's own compactions move it.
	compacted int64
	// committed was the current revision when a minute was last counted, at countedAt.
	committed int64
	countedAt time.Time
}

func (u *uncompacted) observe(committed, compacted int64, now time.Time) {
	switch {
	case compacted != u.compacted:
		*u = uncompacted{compacted: compacted, committed: committed, countedAt: now}
	case committed != u.committed && now.Sub(u.countedAt) >= time.Minute:
		u.minutes++
		u.committed, u.countedAt = committed, now
	}
}

// isLong reports whether the time is longer than it ever is with Kubernetes' defaults.
func (u *uncompacted) isLong() bool { return u.minutes >= urgentMinutes }

func (u *uncompacted) isOverdue(historyBytes, limitBytes int64) bool {
	isUrgent := u.isLong() && historyBytes >= percentOf(limitBytes, urgentPercent)
	isOld := u.minutes >= overdueMinutes && historyBytes >= overdueBytes
	return isUrgent || isOld
}
