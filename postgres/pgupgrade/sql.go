package pgupgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"kineshim/postgres/pgsession"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// query runs a query whose single row has one JSON column, and decodes it.
func query(ctx context.Context, conn *pgconn.PgConn, sql string, out any) error {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return err
	}
	last := len(results) - 1
	if last < 0 || len(results[last].Rows) != 1 || len(results[last].Rows[0]) != 1 {
		return errors.New("the query did not return a single value")
	}
	return json.Unmarshal(results[last].Rows[0][0], out)
}

// queryAs is query for a superuser's session that reads an application's tables. Planning that alone
// may call the functions in their indexes, so the query runs in a function with the role's privileges,
// where the role can't be reset. The view keeps the superuser's access to the rows.
//
// conn must be in a transaction, and must then be closed. A commit or another statement could run what
// the application's code has left in the session.
func queryAs(ctx context.Context, conn *pgconn.PgConn, role, sql string, out any) error {
	return query(ctx, conn, fmt.Sprintf(`CREATE TEMP VIEW result (value) AS %s;
		GRANT SELECT ON pg_temp.result TO %s;
		CREATE FUNCTION pg_temp.read_result() RETURNS json SECURITY DEFINER LANGUAGE plpgsql
			AS 'BEGIN RETURN (SELECT value FROM pg_temp.result); END';
		ALTER FUNCTION pg_temp.read_result() OWNER TO %[2]s;
		SET TRANSACTION READ ONLY;
		SELECT pg_temp.read_result()`, sql, name(role)), out)
}

// in runs f in a session on a database.
func in(ctx context.Context, connect Connect, database string, f func(*pgconn.PgConn) error) error {
	conn, err := session(ctx, connect, database)
	if err == nil {
		defer pgsession.CloseSession(conn)
		err = f(conn)
	}
	if err != nil {
		return fmt.Errorf("database %s: %w", database, err)
	}
	return nil
}

// quote returns an SQL literal, and name an identifier.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
func name(text string) string  { return pgx.Identifier{text}.Sanitize() }
