package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// NameInUse reports whether a database or a role has that name, on a primary.
func (ad *Admin) NameInUse(ctx context.Context, name string) (inUse bool, err error) {
	if err := postgres.ValidateApplicationName(name); err != nil {
		return false, err
	}
	err = ad.queryPrimary(ctx, `SELECT to_json('`+name+`' IN (
		SELECT datname FROM pg_database UNION ALL SELECT rolname FROM pg_roles))`, &inUse)
	return inUse, err
}

// nameStaging takes the new name. As in exchangeNames, the temporary role must own nothing.
const nameStaging = `BEGIN;
	DROP ROLE ` + staging + `;
	DELETE FROM pg_db_role_setting
		WHERE setdatabase = (SELECT oid FROM pg_database WHERE datname = '` + postgres.Staging + `');
	ALTER DATABASE ` + staging + ` RENAME TO "%s"`

// AddDatabase is ReplaceDatabase for a database that doesn't exist, and whose user does. It gets its name
// only when it is complete. Of the settings, it omits those for the user in all databases.
func (ad *Admin) AddDatabase(
	ctx context.Context, a postgres.Application, settings []byte, fill func(conninfo string) error,
) error {
	settings, err := withoutRoleSettings(settings)
	if err != nil {
		return fmt.Errorf("read the settings: %w", err)
	}

	return ad.load(ctx, a, fill, func(conn, _ *pgconn.PgConn) error {
		if err := pgsession.Execute(ctx, conn, fmt.Sprintf(nameStaging, a.Database)); err != nil {
			return fmt.Errorf("name the database: %w", err)
		}
		if err := restoreSettings(ctx, conn, a, settings); err != nil {
			return err
		}
		if err := commitReplicated(ctx, conn); err != nil {
			return fmt.Errorf("the outcome is unknown, and the database is either complete or missing: %w", err)
		}
		ad.log.Info("added an application database", "database", a.Database, "owner", a.User)
		return nil
	})
}

// withoutRoleSettings returns the part of DatabaseSettings that applies to only one database.
func withoutRoleSettings(settings []byte) ([]byte, error) {
	if len(settings) == 0 {
		return nil, nil
	}
	all := []map[string]any{}
	if err := json.Unmarshal(settings, &all); err != nil {
		return nil, err
	}
	return json.Marshal(slices.DeleteFunc(all, func(s map[string]any) bool { return s["database"] != true }))
}
