package kinetable

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/rowname"
)

// maxFixes limits one transaction of Adopt to a fraction of a second, and to about 4 MB of WAL.
const maxFixes = 500

const deleteSQL = `DELETE FROM kine WHERE id = ANY ($1::bigint[]) AND name <> '` + rowname.Compact + `'`

// targetBytes is the length of a target.
const targetBytes = 16

// target encodes what clients were told is compacted: a row ID and its revision.
func target(id, revision int64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, targetBytes), uint64(id)),
		uint64(revision))
}

// sweepSQL sets the revision that kine sees as compacted. kine changes only prev_revision, so
// ks_create records for which prev_revision ks_revision is valid. An earlier ks_revision may be
// ahead, if the history was forked or if a revision was compacted before its rows were deleted.
const sweepSQL = `UPDATE kine SET prev_revision = $1::bigint, ks_create = $1::bigint, ks_revision = CASE
	WHEN coalesce(ks_create, 0) = coalesce(prev_revision, 0) THEN GREATEST(ks_revision, $2::bigint) ELSE $2::bigint END
	WHERE name = '` + rowname.Compact + `' AND (prev_revision, ks_create) IS DISTINCT FROM ($1::bigint, $1::bigint)`

// Sweep removes rows and, in the same transaction, tells kine that everything up to row upto, of
// the revision, is compacted. With these rows gone, no row is left that was replaced or deleted up
// to there. Since 0.16.5, kine never looks again for such rows below what it sees as compacted, and
// deleted keys would come back. So kine can continue with the table wherever an engine stops.
//
// When it returns nil, it is as durable as Write. It has to be: the caller then forgets the rows,
// and would never delete those that a crash brings back.
func (s *Store) Sweep(ctx context.Context, ids []int64, upto, revision int64) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return connpool.Synchronously(ctx, conn, func(tx pgx.Tx) error {
			if len(ids) > 0 {
				if _, err := tx.Exec(ctx, deleteSQL, ids); err != nil {
					return err
				}
			}
			_, err := tx.Exec(ctx, sweepSQL, upto, revision) // last, because a write that compacts waits for this row
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("delete compacted rows: %w", err)
	}
	return nil
}

// IsValueDeleted reports whether Sweep has met a row whose TOAST chunks are deleted already.
// PostgreSQL can delete such a row only after those are vacuumed.
func IsValueDeleted(err error) bool {
	e, fromServer := errors.AsType[*pgconn.PgError](err)
	return fromServer && e.Routine == "simple_heap_delete" // "tuple concurrently deleted" has no SQLSTATE of its own
}

// Touch writes a new version of each row, with the same contents. It doesn't access their TOAST chunks.
func (s *Store) Touch(ctx context.Context, ids []int64) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return connpool.Synchronously(ctx, conn, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, `UPDATE kine SET lease = lease WHERE id = ANY ($1::bigint[])`, ids)
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("update compacted rows: %w", err)
	}
	return nil
}

// SweptID returns the row up to which the table records all garbage as deleted.
func (s *Store) SweptID(ctx context.Context) (id int64, err error) {
	const sql = `SELECT coalesce(prev_revision, 0)::bigint FROM kine WHERE name = '` + rowname.Compact + `'`
	err = s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, sql).Scan(&id)
	})
	if err != nil {
		return 0, fmt.Errorf("read the last deletion: %w", err)
	}
	return id, nil
}

// SaveLeaseClock stores the lease clock, unless the stored one is later. It doesn't wait for the
// disk.
func (s *Store) SaveLeaseClock(ctx context.Context, d time.Duration) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, `UPDATE kineshim_state SET lease_clock_ms = $1, `+keepDigest+` WHERE lease_clock_ms < $1`,
			d.Milliseconds())
		return err
	})
	if err != nil {
		return fmt.Errorf("save the lease clock: %w", err)
	}
	return nil
}

// Adopt adds versions and leases to rows that kine wrote without them. It commits in batches and
// may be repeated after an error. When it returns nil, everything is as durable as after Write and
// Done.
func (s *Store) Adopt(ctx context.Context, versions []VersionFix, leases []LeaseFix) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		for first := 0; first < len(versions); first += maxFixes {
			part := versions[first:min(first+maxFixes, len(versions))]
			ids, values := make([]int64, len(part)), make([]int64, len(part))
			for i, v := range part {
				ids[i], values[i] = v.ID, v.Version
			}
			if err := adopt(ctx, conn, "ks_version", ids, values); err != nil {
				return err
			}
		}
		for first := 0; first < len(leases); first += maxFixes {
			part := leases[first:min(first+maxFixes, len(leases))]
			ids, values := make([]int64, len(part)), make([]int64, len(part))
			for i, l := range part {
				ids[i], values[i] = l.ID, l.Lease
			}
			if err := adopt(ctx, conn, "ks_lease", ids, values); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("adopt rows: %w", err)
	}
	return nil
}

func adopt(ctx context.Context, conn *pgx.Conn, column string, ids, values []int64) error {
	return connpool.Synchronously(ctx, conn, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE kine SET `+column+` = u.value FROM unnest($1::bigint[], $2::bigint[]) AS u(id, value)
			WHERE kine.id = u.id AND `+column+` IS DISTINCT FROM u.value`, ids, values)
		return err
	})
}
