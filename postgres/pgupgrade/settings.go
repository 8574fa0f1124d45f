package pgupgrade

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/pgsession"
)

// Connect opens a superuser session on a database.
type Connect func(ctx context.Context, database string, settings map[string]string) (*pgconn.PgConn, error)

// sessionSettings override what an application has set for its database, on both sides. Nothing that
// the upgrade commits needs to wait for a standby. With major 0, every version accepts them.
func sessionSettings(major int) map[string]string {
	return pgsession.GuardedSettings(major, map[string]string{"application_name": mark, "synchronous_commit": "local"})
}

// session opens a session with sessionSettings. The server's version is known only after the login.
func session(ctx context.Context, connect Connect, database string) (*pgconn.PgConn, error) {
	common := sessionSettings(0)
	conn, err := connect(ctx, database, common)
	if err != nil {
		return nil, err
	}

	for setting, value := range sessionSettings(pgsession.Major(conn)) {
		if _, isSet := common[setting]; isSet {
			continue
		}
		if err := pgsession.Execute(ctx, conn, "SET "+setting+" = "+quote(value)); err != nil {
			pgsession.CloseSession(conn)
			return nil, err
		}
	}
	return conn, nil
}
