package appdump

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const inspectTimeout = 10 * time.Second

// inspectQuery relies on OIDs below 16384 being PostgreSQL's own. The database's owner can't
// influence it, because the search path has only pg_catalog.
const inspectQuery = `SELECT oid, EXISTS (SELECT FROM pg_class WHERE oid >= 16384 AND relpersistence <> 't')
	FROM pg_database WHERE datname = current_database()`

// Inspect returns a database's ID, which Restore changes, and whether it has any tables.
func (d Databases) Inspect(ctx context.Context, name string) (id string, hasTables bool, _ error) {
	if _, err := d.find(name); err != nil {
		return "", false, err
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	conninfo, _, err := d.Postgres.SuperuserConninfo(ctx, applicationName)
	if err != nil {
		return "", false, err
	}
	conn, err := pgconn.Connect(ctx, conninfo+" search_path=pg_catalog dbname="+name)
	if err != nil {
		return "", false, fmt.Errorf("inspect database %s: %w", name, err)
	}
	defer conn.Close(ctx)
	r := conn.ExecParams(ctx, inspectQuery, nil, nil, nil, nil).Read()
	if r.Err != nil {
		return "", false, fmt.Errorf("inspect database %s: %w", name, r.Err)
	}
	return string(r.Rows[0][0]), string(r.Rows[0][1]) == "t", nil
}
