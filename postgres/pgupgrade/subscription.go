package pgupgrade

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgsession"
)

// subscribing returns the connection string with which the successor reaches the primary's
// database.
func (f *filling) subscribing(database string) string {
	return f.tools.src + " dbname=" + pgconf.ConninfoQuote(database)
}

// subscribe makes a database here follow its slot. It returns the statements that revoke what it has
// granted for that.
//
// The worker evaluates an application's constraints and index expressions, so it must run as the
// database's owner. From version 16, it could switch to each table's owner instead, but that doesn't
// cover its choice of an index.
func (f *filling) subscribe(
	ctx context.Context, conn *pgconn.PgConn, d database, slot string,
) (revoke string, _ error) {
	options := "create_slot = false, copy_data = false, enabled = false, streaming = on, synchronous_commit = off"
	if f.tools.major >= 16 {
		options += ", run_as_owner = true, password_required = false" // the password is in a file
	}
	create := fmt.Sprintf(`CREATE SUBSCRIPTION %s CONNECTION %s PUBLICATION %s WITH (slot_name = %s, %s)`,
		mark, quote(f.subscribing(d.Name)), mark, slot, options)
	statements := []string{create}

	if d.Owner != "" {
		var lacking []string
		if err := query(ctx, conn, lackingPrivilegesQuery, &lacking); err != nil {
			return "", err
		}
		for _, privilege := range lacking {
			statements = append(statements, "GRANT "+privilege+" TO pg_database_owner")
			revoke += "REVOKE " + privilege + " FROM pg_database_owner;"
		}
		statements = append(statements, guardSubscription, giveSubscription)
	}

	statements = append(statements, `ALTER SUBSCRIPTION `+mark+` ENABLE`)
	return revoke, pgsession.Execute(ctx, conn, strings.Join(statements, ";\n"))
}

// lackingPrivilegesQuery lists what the worker may need, and the owner has revoked from itself. The owner
// may have kept a privilege for some columns, which a REVOKE for the whole table would remove. So these
// are granted to pg_database_owner, of which it is a member.
const lackingPrivilegesQuery = `SELECT coalesce(json_agg(format('%s ON %s', privilege, c.oid::regclass)), '[]')
	FROM pg_class c, pg_database d, unnest('{SELECT, INSERT, UPDATE, DELETE, TRUNCATE}'::text[]) privilege
	WHERE datname = current_database() AND relkind = 'r' AND pg_has_role(datdba, relowner, 'MEMBER')
		AND NOT has_table_privilege(datdba, c.oid, privilege)`

// giveSubscription writes the catalog, because ALTER SUBSCRIPTION accepts only a superuser before version 16.
const giveSubscription = `UPDATE pg_subscription SET subowner = datdba FROM pg_database d
	WHERE d.oid = subdbid AND datname = current_database() AND subname = '` + mark + `'`

// guardSubscription keeps the application's code from changing the subscription that it owns. With
// another connection string, it could use the superuser's password file.
const guardSubscription = `CREATE FUNCTION pg_catalog.` + mark + `() RETURNS event_trigger
	LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
	BEGIN
		IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
			RAISE insufficient_privilege USING MESSAGE = 'only a superuser may change the subscription of an upgrade';
		END IF;
	END $$;
	CREATE EVENT TRIGGER ` + mark + ` ON ddl_command_start WHEN TAG IN ('ALTER SUBSCRIPTION', 'DROP SUBSCRIPTION')
		EXECUTE FUNCTION pg_catalog.` + mark + `();
	ALTER EVENT TRIGGER ` + mark + ` ENABLE ALWAYS`

// unsubscribe drops a subscription and its guard, without touching its slot on the primary.
func unsubscribe(ctx context.Context, conn *pgconn.PgConn) error {
	for _, sql := range []string{
		`ALTER SUBSCRIPTION %s DISABLE`,
		`ALTER SUBSCRIPTION %s SET (slot_name = NONE)`,
		`DROP SUBSCRIPTION %s`,
		`DROP FUNCTION IF EXISTS pg_catalog.%s() CASCADE`,
	} {
		if err := pgsession.Execute(ctx, conn, fmt.Sprintf(sql, mark)); err != nil {
			return err
		}
	}
	return nil
}
