package pgupgrade

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/admin"
	"kineshim/postgres/pgsession"
)

// databaseSettings selects the row of ALTER DATABASE ... SET.
const databaseSettings = `setrole = 0
	AND setdatabase = (SELECT oid FROM pg_database WHERE datname = current_database())`

// correctExtensions undoes the effects of creating a database's extensions again: they now belong to
// the superuser, and their scripts may have extended the database's search path.
func (f *filling) correctExtensions(ctx context.Context, database string) error {
	original, err := session(ctx, f.onSource, database)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(original)

	return in(ctx, f.here, database, func(copied *pgconn.PgConn) error {
		if err := admin.CopyExtensionOwners(ctx, original, copied); err != nil {
			return err
		}
		return copyDatabaseSettings(ctx, original, copied)
	})
}

func copyDatabaseSettings(ctx context.Context, original, copied *pgconn.PgConn) error {
	var settings string
	err := query(ctx, original,
		`SELECT to_json(coalesce(max(setconfig::text), '')) FROM pg_db_role_setting WHERE `+databaseSettings, &settings)
	if err != nil {
		return fmt.Errorf("read the database's settings: %w", err)
	}

	change := `UPDATE pg_db_role_setting SET setconfig = ` + quote(settings)
	if settings == "" {
		change = `DELETE FROM pg_db_role_setting`
	}
	return pgsession.Execute(ctx, copied, change+` WHERE `+databaseSettings)
}
