package observe

import (
	"context"
	"errors"
	"slices"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/postgres"
	"kineshim/failover/state"
)

const (
	// dueEvery is how soon the queries below run after PostgreSQL has started.
	dueEvery = time.Second
	// statisticsEvery matches Prometheus's usual interval.
	statisticsEvery, statisticsTimeout = 10 * time.Second, 5 * time.Second
	// collationsEvery is how often the databases are searched for indexes that were sorted by another
	// version of a collation. While PostgreSQL runs, only a newly created index can become one.
	// collationsRetry applies after a failure, and while there is a finding, to notice its remedy.
	collationsEvery, collationsRetry, collationsTimeout = time.Hour, time.Minute, 30 * time.Second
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

func searchCollations(ctx context.Context, n *datanode.Node) {
	before := n.State()
	if !before.Run.Up || !n.Now().After(before.Run.CollationsDue) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, collationsTimeout)
	defer cancel()
	found, err := n.Postgres.StaleCollations(ctx)
	same := func(x, y postgres.StaleCollation) bool { return x.String() == y.String() }
	if err != nil {
		n.Log.Debug("search for stale collations", "error", err)
		partial, isPartial := errors.AsType[*postgres.PartialSearchError](err)
		for _, known := range before.Postgres.StaleCollations {
			searched := isPartial && !slices.Contains(partial.Databases, known.Database)
			if !searched {
				found = append(found, known)
			}
		}
	}

	pause := collationsEvery
	if err != nil || len(found) > 0 {
		pause = collationsRetry
	}

	n.Apply(before.Token(), func(s *state.State, now time.Time) {
		if !slices.EqualFunc(found, before.Postgres.StaleCollations, same) {
			for _, c := range found {
				n.Log.Warn("indexes don't match this machine's sort order, so searches may miss rows: run shimctl doctor",
					"collation", c.String(), "indexes", len(c.Indexes))
			}
		}
		s.Postgres.StaleCollations, s.Run.CollationsDue = found, now.Add(pause)
	})
}
