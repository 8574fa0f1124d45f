package applications

import (
	"fmt"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/postgres/admin"
)

// spillingEvery is how often temporary files are measured while space is short. They can grow by
// more than a gigabyte a second.
const spillingEvery = 20 * time.Millisecond

// abortSpilling aborts the statements with temporary files in the database that has most of them,
// once such files have taken half of the space that applications had left. The mark for other
// writes would be too late, and PostgreSQL's own limit applies to each process separately.
func (g *spaceGuard) abortSpilling() {
	g.spilling = false
	own := g.disks()[g.self]
	if !own.NearStop() {
		return
	}
	files, err := g.tempFiles()
	g.warn(err)
	var total int64
	for _, bytes := range files {
		total += bytes
	}
	g.spilling = total > 0
	s := largestHolding(files, g.relay.DatabaseOf)
	if total <= own.Free-own.StopMark() || s.amount <= slackBytes {
		return
	}
	g.relay.CloseBackends(s.sessions,
		fmt.Sprintf("disk space is low, and database %s has %s of temporary files", s.database, bytesize.Format(s.amount)))
	if err := admin.TerminateWorkers(s.sessions); err != nil && g.logLimit.Allow(time.Now(), "terminate", "").Due {
		g.log.Warn("can't terminate parallel workers that write temporary files", "error", err)
	}

	if s.amount > g.abortedBytes || time.Since(g.abortedAt) > abortWithin {
		g.abortedBytes = s.amount
		g.abortedAt = time.Now()
	}
}
