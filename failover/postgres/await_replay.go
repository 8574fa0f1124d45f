package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// awaitsWAL is an SQL condition: the standby has replayed all the WAL on its disk.
const awaitsWAL = `EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup'
	AND wait_event IN ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval'))`

// AwaitReplay returns when a standby that has just started has replayed the WAL on its disk, or has
// paused its replay. Until then its position says too little about what it has. A walreceiver
// starts only at the end of that WAL.
func (s *Server) AwaitReplay(ctx context.Context, progress func(Progress)) error {
	c, err := s.current()
	if err != nil {
		return fmt.Errorf("wait for replay: %w", err)
	}
	const query = `SELECT to_json(` + awaitsWAL + ` OR pg_last_wal_receive_lsn() IS NOT NULL
		OR pg_get_wal_replay_pause_state() = 'paused')`
	report := reporter("start", progress)
	err = s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		return poll(ctx, pollStart, func() string { return "WAL is still being replayed" }, func() (done bool, err error) {
			if _, err = queryJSON(ctx, conn, query, &done); err == nil && !done {
				report("replaying WAL: "+s.startup(c).does, 0, 0)
			}
			return done, err
		})
	})
	if err != nil {
		return fmt.Errorf("wait for replay: %w", err)
	}
	return nil
}
