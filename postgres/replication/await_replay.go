package replication

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
)

// awaitsWAL is an SQL condition: the standby has replayed all the WAL on its disk.
const awaitsWAL = `EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup'
	AND wait_event IN ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval'))`

// AwaitReplay returns when a standby that has just started has replayed the WAL on its disk, or has
// paused its replay. Until then its position understates the WAL that it has. A walreceiver starts
// only at the end of that WAL.
func (s *Standby) AwaitReplay(ctx context.Context, progress func(postgres.Progress)) error {
	c, err := s.process.Current()
	if err != nil {
		return fmt.Errorf("wait for replay: %w", err)
	}
	const query = `SELECT to_json(` + awaitsWAL + ` OR pg_last_wal_receive_lsn() IS NOT NULL
		OR pg_get_wal_replay_pause_state() = 'paused')`
	report := postgres.NewReporter("start", progress)
	err = s.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		return postgres.Poll(
			ctx,
			postmaster.PollStart,
			func() string { return "WAL is still being replayed" },
			func() (done bool, err error) {
				if _, err = pgsession.QueryJSON(ctx, conn, query, &done); err == nil && !done {
					report("replaying WAL: "+s.process.Startup(c).Activity, 0, 0)
				}
				return done, err
			},
		)
	})
	if err != nil {
		return fmt.Errorf("wait for replay: %w", err)
	}
	return nil
}
