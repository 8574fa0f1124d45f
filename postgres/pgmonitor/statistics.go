package pgmonitor

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

const statisticsQuery = `SELECT json_build_object(
	'sessions', (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'),
	'maxSessions', current_setting('max_connections')::bigint,
	'databaseBytes', (SELECT coalesce(sum(pg_database_size(oid)), 0)::bigint FROM pg_database),
	'walBytes', (SELECT coalesce(sum(size), 0)::bigint FROM pg_ls_waldir()),
	'xidAge', (SELECT max(age(datfrozenxid)) FROM pg_database),
	'oldestTransaction', (SELECT coalesce(extract(epoch FROM max(clock_timestamp() - xact_start)), 0) FROM pg_stat_activity
		WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()),
	'slotWALBytes', coalesce((SELECT pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
		ELSE pg_current_wal_lsn() END, restart_lsn)::bigint
		FROM pg_replication_slots WHERE slot_name = '` + postgres.StandbyName + `' AND restart_lsn IS NOT NULL), -1),
	'commits', d.commits, 'rollbacks', d.rollbacks, 'deadlocks', d.deadlocks, 'blocksRead', d.blocks_read,
		'blocksHit', d.blocks_hit, 'checksumFailures', d.failures)
	FROM (SELECT coalesce(sum(xact_commit), 0)::bigint AS commits, coalesce(sum(xact_rollback), 0)::bigint AS rollbacks,
		coalesce(sum(deadlocks), 0)::bigint AS deadlocks, coalesce(sum(blks_read), 0)::bigint AS blocks_read,
		coalesce(sum(blks_hit), 0)::bigint AS blocks_hit, coalesce(sum(checksum_failures), 0)::bigint AS failures
			FROM pg_stat_database) d`

// Statistics queries the running server. It reads the sizes of files, so it shouldn't run every
// second.
func (m *Monitor) Statistics(ctx context.Context) (postgres.Statistics, error) {
	var e postgres.Statistics
	err := m.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, statisticsQuery, &e)
		return err
	})
	if err != nil {
		return postgres.Statistics{}, fmt.Errorf("read statistics: %w", err)
	}
	return e, nil
}
