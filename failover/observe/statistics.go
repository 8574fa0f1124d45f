package observe

import (
	"context"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
)

const (
	// dueEvery is how soon the statistics are read after PostgreSQL has started.
	dueEvery = time.Second
	// statisticsEvery matches Prometheus's usual interval.
	statisticsEvery, statisticsTimeout = 10 * time.Second, 5 * time.Second
)

func readStatistics(ctx context.Context, n *datanode.Node) {
	before := n.State()
	if !before.Run.Up || n.Now().Sub(before.Run.StatisticsAt) < statisticsEvery {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statisticsTimeout)
	defer cancel()
	statistics, err := n.Postgres.Statistics(ctx)
	if err != nil {
		n.Log.Debug("read PostgreSQL's statistics", "error", err)
		return
	}
	n.Apply(before.Token(), func(s *state.State, now time.Time) {
		s.Run.Statistics, s.Run.StatisticsAt = statistics, now
	})
}
