// Package collations compares the collation versions that a database has recorded with those of this
// machine's C library and ICU, and records new ones. PostgreSQL keeps using an index that another
// version has sorted, so searches may miss rows, and a unique index may accept duplicates.
//
// All sessions are the superuser's, with only pg_catalog in their search path.
package collations

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/pgsession"
)

// Mismatch is a collation whose recorded version isn't this machine's.
type Mismatch struct {
	// OID is that of its row in pg_collation, or 0 for a version that is in pg_database.
	OID            uint32
	Recorded, Here string
	// Indexes are the OIDs of those that depend on it.
	Indexes []uint32
}

// These are recorded instead of a version until all indexes are rebuilt. They match no library, so
// any primary continues the work, including one that has the previous version.
const (
	// Mixed means that no session may use the indexes.
	Mixed = "rebuilding"
	// servedPrefix is followed by the version with which sessions have used them anyway.
	servedPrefix = "outdated, in use with "
)

// Served returns what to record if sessions use the indexes before they are rebuilt.
func (m Mismatch) Served() string { return servedPrefix + m.Here }

// Current returns what to record when no index is outdated.
func (m Mismatch) Current() string { return m.Here }

// databaseVersionSince is the first version of PostgreSQL that records that of a database's default collation.
const databaseVersionSince = 15

// standIn is a copy of the default collation, whose version PostgreSQL 14 does record. Dumps omit
// pg_catalog.
const standIn = "kineshim_default"

// createStandIn can't know what has sorted the existing indexes, so it records them as served.
const createStandIn = `DO $$
DECLARE
	here pg_database := (SELECT d FROM pg_database d WHERE datname = current_database());
BEGIN
	IF here.datcollate ~* '^(C|POSIX|C\..*)$' OR to_regcollation('` + standIn + `') IS NOT NULL THEN RETURN; END IF;
	EXECUTE format('CREATE COLLATION pg_catalog.` + standIn + ` (lc_collate = %L, lc_ctype = %L)',
		here.datcollate, here.datctype);
	UPDATE pg_collation SET collversion = '` + servedPrefix + `' || collversion
		WHERE oid = to_regcollation('` + standIn + `');
EXCEPTION WHEN duplicate_object OR unique_violation THEN -- another session has created it
END $$`

// Track makes a primary record the default collation's version, if PostgreSQL doesn't.
func Track(ctx context.Context, conn *pgconn.PgConn) error {
	if pgsession.Major(conn) >= databaseVersionSince {
		return nil
	}
	return pgsession.Execute(ctx, conn, createStandIn)
}

//go:embed search.sql
var searchQuery string

// Search returns the mismatches in the session's database. It works on a standby too.
func Search(ctx context.Context, conn *pgconn.PgConn) (found []Mismatch, _ error) {
	ofTheDatabase := `SELECT 0::oid, 100::oid, datcollversion, pg_database_collation_actual_version(oid)
		FROM pg_database WHERE datname = current_database()`
	if pgsession.Major(conn) < databaseVersionSince {
		ofTheDatabase = `SELECT NULL, NULL, NULL, NULL`
	}

	_, err := pgsession.QueryJSON(ctx, conn, fmt.Sprintf(searchQuery, standIn, ofTheDatabase), &found)
	return found, err
}

// The catalogs are written directly, because REFRESH VERSION can only record the current version.
const (
	recordCollations = `UPDATE pg_collation SET collversion = nullif(value, '')
		FROM json_each_text($1) WHERE oid = key::oid`
	recordDatabase = `UPDATE pg_database SET datcollversion = nullif($1, '') WHERE datname = current_database()`
)

// Record stores a version for each mismatch, on a primary. After an error, some may be stored, and the
// session must be closed.
func Record(ctx context.Context, conn *pgconn.PgConn, all []Mismatch, version func(Mismatch) string) error {
	changed := map[uint32]string{}
	for _, m := range all {
		if to := version(m); to != m.Recorded {
			changed[m.OID] = to
		}
	}
	if len(changed) == 0 {
		return nil
	}

	if to, ok := changed[0]; ok {
		if err := recordInDatabase(ctx, conn, to); err != nil {
			return err
		}
	}
	versions, err := json.Marshal(changed)
	if err != nil {
		return err
	}
	return conn.ExecParams(ctx, recordCollations, [][]byte{versions}, nil, nil, nil).Read().Err
}

// recordInDatabase locks the catalog, because a concurrent GRANT on the database would otherwise fail, or
// deadlock with the update. The lock blocks no reader.
func recordInDatabase(ctx context.Context, conn *pgconn.PgConn, version string) error {
	if err := pgsession.Execute(ctx, conn, `BEGIN; LOCK pg_database IN SHARE ROW EXCLUSIVE MODE`); err != nil {
		return err
	}
	if err := conn.ExecParams(ctx, recordDatabase, [][]byte{[]byte(version)}, nil, nil, nil).Read().Err; err != nil {
		return err
	}
	return pgsession.Execute(ctx, conn, `COMMIT`)
}

// Initialize records this machine's versions in an empty database. It has inherited those of the day
// on which its template was created.
func Initialize(ctx context.Context, conn *pgconn.PgConn) error {
	if err := Track(ctx, conn); err != nil {
		return err
	}
	found, err := Search(ctx, conn)
	if err != nil {
		return err
	}
	return Record(ctx, conn, found, Mismatch.Current)
}
