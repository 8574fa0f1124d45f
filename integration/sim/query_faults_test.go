package sim

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// flakyShare is the part of the queries that a fault makes fail, or answer late.
	flakyShare = 0.3
	// lateBy is longer than a restart of PostgreSQL, or a promotion.
	lateBy = 1500 * ms
)

var (
	errConnection = errors.New("the connection to PostgreSQL broke")
	errNoFunction = &pgconn.PgError{Code: "42883", Message: "function pg_control_checkpoint() does not exist"}
)

// queryFaults counts the faults of a PostgreSQL whose replication works.
type queryFaults struct {
	// flakyQueries makes any query fail, before or after its effect. lateAnswers delays any result.
	flakyQueries, lateAnswers int
	// hungMonitor makes observations hang, until PostgreSQL is restarted.
	hungMonitor int
	// These affect the scan of the unreplayed WAL, but not its replay. misreadsWAL makes the first
	// record look corrupt.
	failingWALScans, hungWALScans int
	misreadsWAL                   bool
}

func (f queryFaults) any() bool { return f != queryFaults{} }

// withFaults runs a query, which the current faults may fail or delay.
func (s server) withFaults(ctx context.Context, query func() error) error {
	var failsBefore, failsAfter, late bool
	s.m.w.locked(func() {
		strikes := func(faults int, share float64) bool { return faults > 0 && s.m.w.rng.Float64() < share }
		failsBefore = strikes(s.db.flakyQueries, flakyShare/2)
		failsAfter = strikes(s.db.flakyQueries, flakyShare/2)
		late = strikes(s.db.lateAnswers, flakyShare)
	})
	if failsBefore {
		return cmp.Or(s.work(ctx, queryTakes), errConnection)
	}

	err := query()
	if late {
		err = cmp.Or(s.work(ctx, lateBy), err)
	}
	if failsAfter {
		return errConnection
	}
	return err
}

// awaitMonitor waits while observations hang.
func (s server) awaitMonitor(ctx context.Context) error {
	return s.until(ctx, func() (bool, error) { return s.db.hungMonitor == 0, nil })
}

// whileUp restricts an injector to a running PostgreSQL.
func whileUp(inject injector) injector {
	return func(m, o *machine, lasts time.Duration) func() {
		if !m.pg.up {
			return nil
		}
		return inject(m, o, lasts)
	}
}
