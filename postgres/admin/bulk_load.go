package admin

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

const mayBulkLoad = `SELECT to_json(EXISTS (SELECT FROM pg_roles
	WHERE rolname = '%s' AND has_parameter_privilege(oid, 'session_replication_role', 'SET')))`

// revokeBulkLoad takes a user. It also resets the defaults that the user may have set with the privilege.
// They would keep foreign keys off, and the user could no longer reset them.
const revokeBulkLoad = `DO $$
DECLARE
	target text;
BEGIN
	REVOKE SET ON PARAMETER session_replication_role FROM "%[1]s";
	FOR target IN
		SELECT concat_ws(' IN ', 'ROLE ' || quote_ident(r.rolname), 'DATABASE ' || quote_ident(d.datname))
		FROM pg_db_role_setting s
			LEFT JOIN pg_roles r ON r.oid = s.setrole LEFT JOIN pg_database d ON d.oid = s.setdatabase
		WHERE coalesce(r.rolname, pg_get_userbyid(d.datdba)) = '%[1]s'
	LOOP
		EXECUTE 'ALTER ' || target || ' RESET session_replication_role';
	END LOOP;
END $$`

// allowBulkLoad lets a user set session_replication_role. That only affects the triggers and rules of
// its own sessions, and not the replication to the standby.
func allowBulkLoad(ctx context.Context, conn *pgconn.PgConn, user string) error {
	if err := postgres.CheckBulkLoad(pgsession.Major(conn)); err != nil {
		return err
	}
	return pgsession.Execute(ctx, conn, `GRANT SET ON PARAMETER session_replication_role TO "`+user+`"`)
}

// forbidBulkLoad undoes allowBulkLoad. The user need not exist.
func forbidBulkLoad(ctx context.Context, conn *pgconn.PgConn, user string) error {
	if postgres.CheckBulkLoad(pgsession.Major(conn)) != nil {
		return nil
	}

	allowed, err := queryExists(ctx, conn, mayBulkLoad, user)
	if err != nil || !allowed {
		return err
	}
	return pgsession.Execute(ctx, conn, fmt.Sprintf(revokeBulkLoad, user))
}
