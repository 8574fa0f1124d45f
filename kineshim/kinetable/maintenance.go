package kinetable

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/walpace"
	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/maintenance"
)

// Step runs one transaction of Defragment; see maintenance.Step.
type Step = maintenance.Step

// vacuumAt runs each attempt in a session of its own, because a cancellation closes that.
func (s *Store) vacuumAt(pace walpace.Pace) maintenance.Vacuum {
	return func(ctx context.Context, statement string) error {
		return pace(ctx, func(ctx context.Context, rate walpace.Rate) error {
			return s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
				defer connpool.Abandon(conn) // because of its settings

				if _, err := conn.Exec(ctx, rate.SQL()); err != nil {
					return err
				}
				_, err := conn.Exec(ctx, statement)
				return err
			})
		})
	}
}

// Defragment returns the space of deleted rows to the file system, on the standby too, while the
// table stays in use. It needs a few MB of free space besides the WAL.
func (s *Store) Defragment(ctx context.Context, pace walpace.Pace, step Step) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		defer connpool.Abandon(conn) // because of its settings
		return maintenance.Defragment(ctx, conn, s.vacuumAt(pace), step, s.log)
	})
	if err != nil {
		return fmt.Errorf("defragment: %w", err)
	}
	return nil
}

// Tidy rebuilds the index of the primary key if it is bloated; see maintenance.Tidy.
func (s *Store) Tidy(ctx context.Context, pace walpace.Pace) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return maintenance.Tidy(ctx, conn, s.vacuumAt(pace), maintenance.IndexFloor, s.log)
	})
	if err != nil {
		return fmt.Errorf("tidy the index: %w", err)
	}
	return nil
}

// Vacuum frees the space of rows that Sweep has just deleted. Pages that are still dirty in the
// kernel's page cache get both changes in one write. Autovacuum would come too late for that.
func (s *Store) Vacuum(ctx context.Context, pace walpace.Pace) error {
	if err := s.vacuumAt(pace)(ctx, "VACUUM (ANALYZE) kine"); err != nil {
		return fmt.Errorf("vacuum: %w", err)
	}
	return s.helpers.With(ctx, maintenance.UpdateStorage)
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
