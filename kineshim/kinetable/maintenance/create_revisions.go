package maintenance

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// PostgreSQL's codes for a missing table and a missing database.
const undefinedTable, undefinedDatabase = "42P01", "3D000"

// unsetSQL finds the rows by an index that contains nothing else, so only the first call scans the
// whole table.
const unsetSQL = `CREATE INDEX IF NOT EXISTS kineshim_unset_index ON kine (id) WHERE create_revision IS NULL;
	SET enable_seqscan = off;
	UPDATE kine SET create_revision = 0 WHERE create_revision IS NULL`

// SetCreateRevisions makes a table readable for versions of kine before 0.16.6, and for 0.17.0 to
// 0.17.2. Those from 0.16.6 to 0.16.7 and from 0.17.3 to 0.17.6 left create_revision NULL in rows
// that create a key, which breaks every list and watch of the earlier ones. They treat 0 like NULL.
// It does nothing if the table or the database doesn't exist.
func SetCreateRevisions(ctx context.Context, dsn string) error {
	conn, err := pgx.Connect(ctx, dsn)
	if err == nil {
		defer conn.Close(context.WithoutCancel(ctx))
		_, err = conn.PgConn().Exec(ctx, unsetSQL).ReadAll()
	}
	var refused *pgconn.PgError
	if errors.As(err, &refused) && (refused.Code == undefinedTable || refused.Code == undefinedDatabase) {
		return nil // kine creates both
	}
	if err != nil {
		return fmt.Errorf("set create revisions: %w", err)
	}
	return nil
}
