package admin

import (
	"context"
	"fmt"

	"kineshim/postgres/pgsession"

	"github.com/jackc/pgx/v5/pgconn"
)

// Checkpoint writes all changes to the data files, so that the next start has little WAL to replay.
func (a *Admin) Checkpoint(ctx context.Context) error {
	err := a.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		return pgsession.Execute(ctx, conn, "CHECKPOINT")
	})
	if err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	return nil
}
