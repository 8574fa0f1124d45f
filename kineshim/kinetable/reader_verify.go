package kinetable

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/record"
	"kineshim/kineshim/kinetable/rowname"
	"kineshim/kineshim/kinetable/schema"
)

// retrying is with for one statement, which is repeated if replay cancels it.
func (r *Reader) retrying(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	return r.repeat(ctx, nil, func() (bool, error) { return false, r.with(ctx, f) })
}

// hasDigestsSQL is false until an engine of this version has taken the table over.
const hasDigestsSQL = `SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = '` + schema.StateTable +
	`'::regclass AND attname = 'digest')`

// digestState is readState for a table that may lack the columns for digests. It is zero then.
func digestState(ctx context.Context, conn *pgx.Conn) (state, error) {
	var has bool
	if err := conn.QueryRow(ctx, hasDigestsSQL).Scan(&has); err != nil || !has {
		return state{}, err
	}
	return readState(ctx, conn)
}

// CheckState checks the leases against their digest, and reports whether the table has digests.
func (r *Reader) CheckState(ctx context.Context) (verifiable bool, err error) {
	err = r.retrying(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		s, err := digestState(ctx, conn)
		verifiable = s.meta.Digest.Known
		return err
	})
	return verifiable, err
}

// Extent is how far the table has got, and when.
type Extent struct {
	// LastID is as in Meta.
	LastID int64
	Access []byte
	// LSN is a WAL position by which that was so.
	LSN record.LSN
}

// extentSQL's condition on ctid is always true. It prevents an index-only scan, which would return the
// rows of a lost page that is marked all-visible.
const extentSQL = `SELECT coalesce((SELECT id FROM kine WHERE ctid <> '(0,0)' ORDER BY id DESC LIMIT 1), 0)::bigint,
	coalesce(c.prev_revision, 0)::bigint, c.ks_key, s.access,
	CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END::text
	FROM kineshim_state s LEFT JOIN kine c ON c.name = '` + rowname.Compact + `'`

// Extent reads the table's extent. Its duration doesn't depend on the size of the table.
func (r *Reader) Extent(ctx context.Context) (e Extent, err error) {
	err = r.retrying(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		var lsn string
		var compact compactRow
		var target []byte
		err := conn.QueryRow(ctx, extentSQL).Scan(&e.LastID, &compact.compacted, &target, &e.Access, &lsn)
		if errors.Is(err, pgx.ErrNoRows) {
			return errNoState
		} else if err != nil {
			return err
		}
		compact.aim(target)
		e.LastID = max(e.LastID, compact.compacted)
		e.LSN, err = record.ParseLSN(lsn)
		return err
	})
	if err != nil {
		return Extent{}, fmt.Errorf("read the table's extent: %w", err)
	}
	return e, nil
}

// RowsBefore returns up to limit client rows with IDs below before, newest first. 0 starts at the end.
// Their revisions aren't valid.
func (r *Reader) RowsBefore(ctx context.Context, before int64, limit int) (rows []LoadedRow, err error) {
	if before == 0 {
		before = math.MaxInt64
	}
	err = r.retrying(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		rows = nil
		args := [][]byte{encoded(0), encoded(before), encoded(int64(limit))}
		return query(ctx, conn, selectPiece, args, rowColumnCount+1, func(f [][]byte) error {
			row, err := scan(f, 0)
			rows = append(rows, row)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("list rows: %w", err)
	}
	return rows, nil
}

// Survives reports whether a row exists although the Sweeps up to sweptID are done. The error is
// ErrBehind if they aren't.
func (r *Reader) Survives(ctx context.Context, id, sweptID int64) (exists bool, err error) {
	const sql = `SELECT EXISTS (SELECT FROM kine WHERE id = $1::bigint AND name IS NOT NULL),
		EXISTS (SELECT FROM kine WHERE name = '` + rowname.Compact + `' AND prev_revision >= $2::bigint)`
	var swept bool
	err = r.retrying(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, sql, id, sweptID).Scan(&exists, &swept)
	})
	if err == nil && exists && !swept {
		err = fmt.Errorf("%w: the deletions up to row %d", ErrBehind, sweptID)
	}
	return exists, err
}
