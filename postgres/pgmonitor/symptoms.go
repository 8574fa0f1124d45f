package pgmonitor

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/pgsession"
)

// checksumQuery returns the checksum failures in all databases and in the shared catalogs, since the
// statistics began.
const checksumQuery = `SELECT to_json(coalesce(sum(checksum_failures), 0)) FROM pg_stat_database`

// Symptoms returns a number that changes whenever the running server has failed to read its data.
// PostgreSQL counts only wrong checksums, so the other faults come from its log.
func (m *Monitor) Symptoms(ctx context.Context) (count int64, err error) {
	err = m.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, checksumQuery, &count)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("check for checksum failures: %w", err)
	}
	return count + m.process.ReadFaults(), nil
}
