package pgmonitor

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgsession"
)

// staleCollationsQuery checks only collations that an index uses, since the catalog has hundreds.
const staleCollationsQuery = `WITH sorted AS MATERIALIZED (
		SELECT DISTINCT indexrelid::regclass AS index, unnest(indcollation::oid[]) AS sorter, relowner
			FROM pg_index JOIN pg_class ON oid = indexrelid
	), known AS MATERIALIZED (
		SELECT oid, oid::regcollation::text AS name, collversion AS made, pg_collation_actual_version(oid) AS here,
				collowner
			FROM pg_collation
			WHERE collversion IS NOT NULL AND oid IN (SELECT sorter FROM sorted)
		%s
	)
	SELECT coalesce(json_agg(json_build_object('name', name, 'made', made, 'here', coalesce(here, ''),
		'indexes', indexes, 'ownerCanFix', owned) ORDER BY name), '[]') FROM (
		SELECT name, made, here, array_agg(index::text ORDER BY index::text) AS indexes,
				bool_and(relowner = datdba AND collowner = datdba) AS owned
			FROM known JOIN sorted ON sorter = known.oid JOIN pg_database ON datname = current_database()
			WHERE made IS DISTINCT FROM here GROUP BY 1, 2, 3) stale`

// defaultCollation adds the database's default, whose version PostgreSQL has recorded since version
// 15.
const defaultCollation = `UNION ALL SELECT 'pg_catalog."default"'::regcollation, '', datcollversion,
	pg_database_collation_actual_version(oid), datdba
			FROM pg_database WHERE datname = current_database() AND datcollversion IS NOT NULL`

// StaleCollations searches the running server, primary or standby.
func (m *Monitor) StaleCollations(ctx context.Context) ([]postgres.StaleCollation, error) {
	return FindStaleCollations(ctx, m.cfg.SocketDir, m.cfg.Port, m.dialer.LoadSecrets().Superuser)
}

// FindStaleCollations searches all databases of the kineshim PostgreSQL behind a socket. If some
// fail, it returns a PartialSearchError together with what it found in the others.
func FindStaleCollations(
	ctx context.Context, socketDir string, port int, password string,
) ([]postgres.StaleCollation, error) {
	major := 0
	session := func(database string) (*pgconn.PgConn, error) {
		// An index scan that meets a lost page would spread the loss to the standby.
		return pgsession.Connect(ctx, socketDir, port, postgres.Superuser, password, database,
			pgsession.GuardedSettings(major, map[string]string{"application_name": "kineshim", "ignore_system_indexes": "on"}))
	}
	conn, err := session("postgres")
	if err != nil {
		return nil, fmt.Errorf("search for stale collations: %w", err)
	}
	defer pgsession.CloseSession(conn)
	major = pgsession.Major(conn)
	var databases []string
	_, err = pgsession.QueryJSON(ctx, conn,
		`SELECT json_agg(datname ORDER BY datname) FROM pg_database WHERE datallowconn AND NOT datistemplate`, &databases)
	if err != nil {
		return nil, fmt.Errorf("search for stale collations: %w", err)
	}
	var all []postgres.StaleCollation
	var failed []string
	var errs []error
	for _, database := range databases {
		conn, err := session(database)
		if err == nil {
			var found []postgres.StaleCollation
			found, err = staleCollationsIn(ctx, conn, database)
			all = append(all, found...)
			pgsession.CloseSession(conn)
		}
		if err != nil {
			failed = append(failed, database)
			errs = append(errs, fmt.Errorf("search for stale collations in %s: %w", database, err))
		}
	}

	if len(failed) > 0 {
		return all, &postgres.PartialSearchError{Databases: failed, Err: errors.Join(errs...)}
	}
	return all, nil
}

func staleCollationsIn(ctx context.Context, conn *pgconn.PgConn, database string) ([]postgres.StaleCollation, error) {
	own := defaultCollation
	if pgsession.Major(conn) == 14 {
		own = ""
	}
	var found []postgres.StaleCollation
	if _, err := pgsession.QueryJSON(ctx, conn, fmt.Sprintf(staleCollationsQuery, own), &found); err != nil {
		return nil, err
	}
	for i := range found {
		found[i].Database = database
	}
	return found, nil
}
