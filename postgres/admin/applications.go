package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/collations"
	"kineshim/postgres/pgsession"
)

// noCancel revokes the functions with which an application could cancel its own commit while it
// waits for the standby: the commit would become visible without having been replicated. Each
// database has its own.
var noCancel = []string{
	`REVOKE EXECUTE ON FUNCTION pg_catalog.pg_cancel_backend(integer) FROM PUBLIC`,
	`REVOKE EXECUTE ON FUNCTION pg_catalog.pg_terminate_backend(integer, bigint) FROM PUBLIC`,
}

// EnsureApplication creates the application's role and database on a primary if they are missing,
// gives it a database that another role owns, and sets its password and connection limit.
// The password is printable ASCII, or a verifier as PostgreSQL stores it (SCRAM-SHA-256$...). Each step
// is a commit that waits for the standby. If ctx is done first, a step may still be committed
// later; it is safe to call EnsureApplication again.
func (ad *Admin) EnsureApplication(ctx context.Context, a postgres.Application, password string) error {
	if err := postgres.ValidateApplications([]postgres.Application{a}); err != nil {
		return fmt.Errorf("application %s: %w", a.Database, err)
	}
	verifier := password
	if !postgres.IsVerifier(password) {
		if err := postgres.ValidatePassword(password); err != nil {
			return fmt.Errorf("application %s: %w", a.Database, err)
		}
		var err error
		if verifier, err = postgres.SCRAMVerifier(password); err != nil {
			return fmt.Errorf("application %s: %w", a.Database, err)
		}
	}
	if err := ad.ensureApplication(ctx, a, verifier); err != nil {
		return fmt.Errorf("application %s: %w", a.Database, err)
	}
	return nil
}

// logNothing keeps a session's statements out of the log, regardless of the configuration.
const logNothing = `SET log_min_error_statement = panic; SET log_statement = none; SET log_min_duration_statement = -1;
	SET log_min_duration_sample = -1; SET log_transaction_sample_rate = 0`

// connectUnlogged opens a superuser session on a primary for statements with password verifiers,
// which must not be logged. The caller closes it.
func (ad *Admin) connectUnlogged(ctx context.Context) (*pgconn.PgConn, error) {
	conn, err := ad.process.Connect(ctx, "postgres", "on")
	if err != nil {
		return nil, err
	}
	if err = pgsession.MustBePrimary(ctx, conn); err == nil {
		err = pgsession.Execute(ctx, conn, logNothing)
	}
	if err != nil {
		pgsession.CloseSession(conn)
		return nil, err
	}
	return conn, nil
}

func (ad *Admin) ensureApplication(ctx context.Context, a postgres.Application, verifier string) error {
	conn, err := ad.connectUnlogged(ctx)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	// An application's open transaction can lock its own role or database. It must not use up the time of the
	// databases after it. This never interrupts a commit.
	if err := pgsession.Execute(ctx, conn, `SET lock_timeout = '3s'`); err != nil {
		return err
	}
	role, err := queryExists(ctx, conn, `SELECT to_json(EXISTS (SELECT FROM pg_roles WHERE rolname = '%s'))`, a.User)
	if err != nil {
		return err
	}
	verb := "ALTER"
	if !role {
		verb = "CREATE"
	}
	// In quotes, because they may be keywords, such as order.
	owner := `"` + a.User + `"`
	// The attributes are repeated in case the role has been granted more.
	err = pgsession.Execute(ctx, conn,
		fmt.Sprintf(`%s ROLE %s LOGIN NOSUPERUSER NOCREATEDB NOCREATEROLE NOREPLICATION NOBYPASSRLS CONNECTION LIMIT %d `+
			`PASSWORD '%s'`,
			verb, owner, a.Connections, verifier))
	if err != nil {
		return err
	}
	// This aborts a statement soon after its client disconnects, before it can fill the disk.
	// It doesn't abort a commit that waits for the standby.
	checkClient := fmt.Sprintf(`ALTER ROLE %s SET client_connection_check_interval = '100ms'`, owner)
	if err := pgsession.Execute(ctx, conn, checkClient); err != nil {
		return err
	}
	if err := ad.limitTempFiles(ctx, conn, a.User); err != nil {
		return err
	}
	database, err := queryExists(ctx, conn, `SELECT to_json(EXISTS (SELECT FROM pg_database WHERE datname = '%s'))`,
		a.Database)
	if err != nil {
		return err
	}
	if !database {
		if err := ad.createDatabase(ctx, conn, a.Database, a); err != nil {
			return err
		}
		ad.log.Info("created application database", "database", a.Database, "owner", a.User)
	} else if err := ad.takeOverDatabase(ctx, a); err != nil {
		return fmt.Errorf("give the database to %s: %w", a.User, err)
	}
	if err := ad.restrictDatabase(ctx, conn, a.Database, a.User); err != nil {
		return err
	}

	setBulkLoad := forbidBulkLoad
	if a.AllowBulkLoad {
		setBulkLoad = allowBulkLoad
	}
	return errors.Join(setBulkLoad(ctx, conn, a.User), ad.ensureExtensions(ctx, a.Database, a))
}

// ExistingLocale returns a database's locale, or the zero value if there is no such database.
func (ad *Admin) ExistingLocale(ctx context.Context, database string) (postgres.Locale, error) {
	var all map[string]postgres.Locale
	err := ad.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, `SELECT json_object_agg(datname,
			json_build_object('collate', datcollate, 'ctype', datctype)) FROM pg_database`, &all)
		return err
	})
	return all[database], err
}

func (ad *Admin) createDatabase(ctx context.Context, conn *pgconn.PgConn, name string, a postgres.Application) error {
	l := cmp.Or(a.Locale, postgres.DefaultLocale)
	const create = `CREATE DATABASE "%s" OWNER "%s" ENCODING 'UTF8' LC_COLLATE '%s' LC_CTYPE '%s' TEMPLATE template0`
	if err := pgsession.Execute(ctx, conn, fmt.Sprintf(create, name, a.User, l.Collate, l.Ctype)); err != nil {
		return err
	}

	created, err := ad.process.Connect(ctx, name, "on")
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(created)
	return collations.Initialize(ctx, created)
}

// reassign takes the new owner of the current database. REASSIGN OWNED also affects the old owner's other
// databases, which are given back. A schema with its name was first in the default search path.
const reassign = `SET search_path = pg_catalog, pg_temp;
DO $$
DECLARE
	previous name := (SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = current_database());
	others name[] := ARRAY(SELECT datname FROM pg_database
		WHERE pg_get_userbyid(datdba) = previous AND datname <> current_database());
	other name;
BEGIN
	IF previous = '%[1]s' THEN RETURN; END IF;
	EXECUTE format('REASSIGN OWNED BY %%I TO "%[1]s"', previous);
	FOREACH other IN ARRAY others LOOP
		EXECUTE format('ALTER DATABASE %%I OWNER TO %%I', other, previous);
	END LOOP;
	IF EXISTS (SELECT FROM pg_namespace WHERE nspname = previous) THEN
		EXECUTE format('ALTER ROLE "%[1]s" IN DATABASE %%I SET search_path = "$user", %%I, public',
			current_database(), previous);
	END IF;
END $$`

// takeOverDatabase makes the application's user the owner of its database and of all that the previous owner
// has in it, atomically.
func (ad *Admin) takeOverDatabase(ctx context.Context, a postgres.Application) error {
	conn, err := ad.process.Connect(ctx, a.Database, "on")
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	return pgsession.Execute(ctx, conn, fmt.Sprintf(reassign, a.User))
}

// restrictDatabase admits only the user to the database, and applies noCancel.
func (ad *Admin) restrictDatabase(ctx context.Context, conn *pgconn.PgConn, database, user string) error {
	owner, name := `"`+user+`"`, `"`+database+`"`
	if err := pgsession.Execute(ctx, conn, `REVOKE CONNECT, TEMPORARY ON DATABASE `+name+` FROM PUBLIC`); err != nil {
		return err
	}
	if err := pgsession.Execute(ctx, conn, `GRANT CONNECT, TEMPORARY ON DATABASE `+name+` TO `+owner); err != nil {
		return err
	}
	return ad.forbidCancel(ctx, database)
}

// forbidCancel runs in the application's database. All names are qualified, because the application
// may have created objects with the same names.
func (ad *Admin) forbidCancel(ctx context.Context, database string) error {
	conn, err := ad.process.Connect(ctx, database, "on")
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	for _, sql := range noCancel {
		if err := pgsession.Execute(ctx, conn, sql); err != nil {
			return err
		}
	}
	return nil
}

// queryExists runs a query that returns one boolean. The name must need no quotes.
func queryExists(ctx context.Context, conn *pgconn.PgConn, query, name string) (there bool, err error) {
	_, err = pgsession.QueryJSON(ctx, conn, fmt.Sprintf(query, name), &there)
	return there, err
}
