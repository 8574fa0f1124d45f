package kinetable

import (
	"context"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/rowname"
	"kineshim/kineshim/kinetable/schema"
)

// Lineage returns the ID of the table's history, as of when the Store was opened. It is 0 if the
// history has none: because it is new, or because it doesn't continue the last one, after Replace
// or after kine has used the table.
func (s *Store) Lineage() int64 { return s.lineage }

// SetLineage stores the lineage ID, as durably as Write. Call it before anything is written.
func (s *Store) SetLineage(ctx context.Context, lineage int64) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return connpool.Synchronously(ctx, conn, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "UPDATE kineshim_state SET lineage = $1", lineage)
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("store lineage ID: %w", err)
	}
	s.lineage = lineage
	return nil
}

// oldTablesJump is how far a fork jumps in tables whose columns are too small for more.
const oldTablesJump = 1_000_000

// Fork starts a new history: it stores a new lineage ID, advances to the given revision and by as
// many row IDs, and marks everything before as compacted. So a replica of another history that
// forked from this one is never mistaken for a replica of this one, as long as no other history
// reaches these revisions.
//
// meta is what Load returned; Fork returns what Load would return now. Like SetLineage, call it
// before anything is written. Tables from old versions of kine can't count beyond 2³¹. There, the
// jump is only a million, and if that doesn't fit either, only the lineage ID changes.
func (s *Store) Fork(ctx context.Context, meta Meta, lineage, revision int64) (Meta, error) {
	to := meta
	by := revision - meta.Revision
	if s.shape.MaxID < math.MaxInt64 {
		by = oldTablesJump
	}
	if fits := by > 0 && meta.LastID <= s.shape.MaxID-2*by; fits {
		to.LastID, to.Revision = meta.LastID+by, meta.Revision+by
		to.Compacted, to.Untouched = to.Revision, false
	}
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return connpool.Synchronously(ctx, conn, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, "UPDATE kineshim_state SET lineage = $1", lineage); err != nil {
				return err
			}
			if to.LastID == meta.LastID {
				s.log.Warn("the table's columns are too small for revisions to jump, so some may be used twice: "+
					"restart k3s on both servers", "lastID", meta.LastID, "most", s.shape.MaxID)
				return nil
			}
			// prev_revision stays, since kine must not see as compacted what isn't deleted yet. The
			// rest is correct for every reader, even for a member that doesn't know targets.
			tag, err := tx.Exec(ctx, "UPDATE kine SET id = $1::bigint, ks_create = coalesce(prev_revision, 0), "+
				"ks_revision = $2::bigint, ks_version = $2::bigint, "+
				"ks_key = $3::bytea WHERE name = '"+rowname.Compact+"'", to.LastID, to.Revision, target(to.LastID, to.Revision))
			if err == nil && tag.RowsAffected() != 1 {
				err = errNoCompactRow
			}
			if err != nil {
				return err
			}
			_, err = tx.Exec(ctx, "SELECT setval("+schema.Quote(s.shape.Sequence)+", $1::bigint)", to.LastID)
			return err
		})
	})
	if err != nil {
		return meta, fmt.Errorf("start a new history: %w", err)
	}
	s.lineage = lineage
	s.pipeline.lastID.Store(to.LastID)
	return to, nil
}

// Lineage returns the table's current lineage ID; see Store.Lineage.
func (r *Reader) Lineage(ctx context.Context) (lineage int64, err error) {
	err = r.with(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return r.repeat(ctx, conn, func() (bool, error) {
			return false, conn.QueryRow(ctx, "SELECT lineage FROM kineshim_state").Scan(&lineage)
		})
	})
	if err != nil {
		return 0, fmt.Errorf("read lineage ID: %w", err)
	}
	return lineage, nil
}
