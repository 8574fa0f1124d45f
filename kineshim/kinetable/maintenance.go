package kinetable

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/maintenance"
)

// Step runs one transaction of Defragment; see maintenance.Step.
type Step = maintenance.Step

// Defragment returns the space of deleted rows to the file system, on the standby too, while the
// table stays in use. It needs a few MB of free space besides the WAL.
func (s *Store) Defragment(ctx context.Context, step Step) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		defer connpool.Abandon(conn) // because of its settings
		return maintenance.Defragment(ctx, conn, step, s.log)
	})
	if err != nil {
		return fmt.Errorf("defragment: %w", err)
	}
	return nil
}

// Tidy rebuilds the index of the primary key if it is bloated; see maintenance.Tidy.
func (s *Store) Tidy(ctx context.Context) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return maintenance.Tidy(ctx, conn, maintenance.IndexFloor, s.log)
	})
	if err != nil {
		return fmt.Errorf("tidy the index: %w", err)
	}
	return nil
}

// Vacuum frees the space of rows that Sweep has just deleted. Their pages are still dirty in the
// kernel's page cache, so the disk gets both changes in one write. Autovacuum would come too late
// for that.
func (s *Store) Vacuum(ctx context.Context) error {
	if err := s.helpers.With(ctx, maintenance.Vacuum); err != nil {
		return fmt.Errorf("vacuum: %w", err)
	}
	return nil
}

// Salvage makes a damaged table loadable, at the cost of data; see maintenance.Salvage.
func Salvage(ctx context.Context, conn *pgconn.PgConn) error { return maintenance.Salvage(ctx, conn) }

// RebuildIndexes rebuilds the indexes from the rows; see maintenance.RebuildIndexes.
func RebuildIndexes(ctx context.Context, conn *pgconn.PgConn) error {
	return maintenance.RebuildIndexes(ctx, conn)
}

// SetCreateRevisions makes a table readable for older versions of kine; see
// maintenance.SetCreateRevisions.
func SetCreateRevisions(ctx context.Context, dsn string) error {
	return maintenance.SetCreateRevisions(ctx, dsn)
}
