package admin

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/pgsession"
)

// Checkpoint writes all changes to the data files, so that the next start has little WAL to replay.
func (a *Admin) Checkpoint(ctx context.Context) error {
	err := a.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		return pgsession.Execute(ctx, conn, "CHECKPOINT")
	})
	if err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	return nil
}

// replayBytesQuery returns the WAL that follows the redo point of the last checkpoint or restartpoint.
const replayBytesQuery = `SELECT to_json(CASE WHEN pg_is_in_recovery()
	THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_lsn() END - redo_lsn)
	FROM pg_control_checkpoint()`

// ReplayBytes returns how much WAL the next start would replay, if PostgreSQL stopped now.
func (a *Admin) ReplayBytes(ctx context.Context) (bytes int64, err error) {
	err = a.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, replayBytesQuery, &bytes)
		return err
	})
	return bytes, err
}
