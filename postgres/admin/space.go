package admin

import (
	"context"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// tempShare limits the temporary files of one process to 1/tempShare of the disk.
const tempShare = 10

// limitTempFiles sets the role's limit, which it can't change, unless the operator has set one for all.
func (ad *Admin) limitTempFiles(ctx context.Context, conn *pgconn.PgConn, user string) error {
	configured, err := queryExists(ctx, conn,
		`SELECT to_json(source = 'configuration file') FROM pg_settings WHERE name = '%s'`, "temp_file_limit")
	if err != nil {
		return err
	}
	usage, err := ad.dir.Space(ad.cfg.DataDir)
	if err != nil {
		return err
	}
	kilobytes := fmt.Sprint(min(usage.Total/tempShare>>10, math.MaxInt32))
	if configured || usage.Total == 0 {
		kilobytes = "DEFAULT"
	}
	return pgsession.Execute(ctx, conn, fmt.Sprintf(`ALTER ROLE "%s" SET temp_file_limit = %s`, user, kilobytes))
}

// DatabaseUsage is how an application's database uses the disk.
type DatabaseUsage struct {
	Name string
	// Bytes doesn't include temporary files.
	Bytes int64
	// Writing are the process IDs of the sessions that run a long statement, and have written.
	Writing []int
	// Active is true if an application's session is busy, or was within the last second. HasWritten is true
	// if one has written in its open transaction.
	Active, HasWritten bool
}

const usageQuery = `SELECT coalesce(json_agg(u ORDER BY bytes DESC NULLS LAST), '[]') FROM (
	SELECT datname AS name, pg_database_size(oid) AS bytes,
		ARRAY(SELECT pid FROM pg_stat_activity WHERE datid = d.oid AND state = 'active' AND backend_xid IS NOT NULL
			AND wait_event IS DISTINCT FROM 'SyncRep' AND query_start < now() - interval '250ms') AS writing,
		s.*
	FROM pg_database d, LATERAL (
		SELECT bool_or(state <> 'idle' OR state_change > now() - interval '1s') AS active,
			bool_or(backend_xid IS NOT NULL) AS hasWritten
		FROM pg_stat_activity
		WHERE datid = d.oid AND backend_type = 'client backend' AND usename <> '` + postgres.Superuser + `') s
	WHERE datname NOT IN ('template0', 'template1', 'postgres', '` + postgres.Database + `')) u`

// DatabaseUsages measures the applications' databases. The largest comes first.
func (ad *Admin) DatabaseUsages(ctx context.Context) (all []DatabaseUsage, err error) {
	err = ad.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, usageQuery, &all)
		return err
	})
	return all, err
}

// OwnUsage is how the primary uses the disk, apart from applications' databases.
type OwnUsage struct {
	DatastoreBytes, WALBytes int64
	// RetainedBytes is the part of the WAL that replication slots need.
	RetainedBytes int64
}

const ownUsageQuery = `SELECT json_build_object(
	'datastoreBytes', pg_database_size('` + postgres.Database + `'),
	'walBytes', (SELECT sum(size) FROM pg_ls_waldir()),
	'retainedBytes', (SELECT max(pg_current_wal_lsn() - restart_lsn) FROM pg_replication_slots))`

// OwnUsage measures the datastore and the WAL of a primary.
func (ad *Admin) OwnUsage(ctx context.Context) (own OwnUsage, err error) {
	err = ad.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, ownUsageQuery, &own)
		return err
	})
	return own, err
}
