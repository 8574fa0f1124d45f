package pgmonitor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// DropStaleWalsenders terminates the standby's connections that have been silent for longer than
// silentFor, and returns how many, because a dead one would keep the slot in use. Silence is
// measured as in Standby.ReplyAge, so Observe must have been called for at least that long.
func (m *Monitor) DropStaleWalsenders(ctx context.Context, silentFor time.Duration) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	m.busy.Lock()
	defer m.busy.Unlock()
	n, err := m.dropStale(ctx, silentFor)
	if err != nil {
		m.drop()
		return n, fmt.Errorf("drop stale walsenders: %w", err)
	}
	return n, nil
}

func (m *Monitor) dropStale(ctx context.Context, silentFor time.Duration) (int, error) {
	o, err := m.observe(ctx)
	if err != nil {
		return 0, err
	}
	var n int
	var errs []error
	for _, st := range o.Standbys {
		if st.AppName != postgres.StandbyName || st.ReplyAge <= silentFor {
			continue
		}
		m.log.Warn("terminating an unresponsive walsender", "pid", st.PID, "silentFor", st.ReplyAge)
		if err := pgsession.TerminateBackend(ctx, m.conn, st.PID, postgres.StandbyName); err != nil {
			errs = append(errs, err)
			continue
		}
		n++
	}
	return n, errors.Join(errs...)
}
