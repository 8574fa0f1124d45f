package kinetable

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// StandbyAtRisk reports whether a standby is disconnected, and can only catch up if less than the
// given bytes of WAL are written before it returns.
func (s *Store) StandbyAtRisk(ctx context.Context, walBytes int64) (atRisk bool, err error) {
	err = s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		// safe_wal_size is NULL for a slot that is already lost, and if slots have no limit.
		return conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_replication_slots
			WHERE slot_type = 'physical' AND NOT active AND safe_wal_size < $1)`, walBytes).Scan(&atRisk)
	})
	if err != nil {
		return false, fmt.Errorf("read the replication slots: %w", err)
	}
	return atRisk, nil
}
