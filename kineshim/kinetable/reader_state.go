package kinetable

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"
)

// Rows is like Store.Rows. A *MissingError may mean a row that isn't replayed yet.
func (r *Reader) Rows(ctx context.Context, ids []int64, each func(HistoryRow) error) error {
	rows := rowReader{wanted: ids, each: each}
	var failed error
	err := r.repeat(ctx, nil, func() (bool, error) {
		before := len(rows.wanted)
		err := r.with(ctx, rows.read)
		if rows.failed { // each's error, even if it looks like another
			failed, err = err, nil
		}
		return len(rows.wanted) < before, err
	})
	if err = cmp.Or(failed, err); err != nil {
		return fmt.Errorf("read rows: %w", err)
	}
	return nil
}

// Size is like Store.Size.
func (r *Reader) Size(ctx context.Context) (total, inUse int64, err error) {
	err = r.retrying(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
		total, inUse, err = sizeOf(ctx, conn)
		return err
	})
	if err != nil {
		return 0, 0, fmt.Errorf("read the size: %w", err)
	}
	return total, inUse, nil
}

// End returns where the table's history ends: the position of a replica that is loaded now. It
// reads only the newest rows.
func (r *Reader) End(ctx context.Context) (Position, error) {
	var newest int64
	err := r.repeat(ctx, nil, func() (bool, error) {
		return false, r.with(ctx, func(ctx context.Context, conn *pgx.Conn) error {
			return query(ctx, conn, selectNewest, [][]byte{encoded(math.MaxInt64)}, 1, func(f [][]byte) error {
				newest = bigint(f[0])
				return nil
			})
		})
	})
	if err != nil {
		return Position{}, fmt.Errorf("read the end of the table: %w", err)
	}
	l, err := r.load(ctx, max(0, newest-1))
	if err != nil {
		return Position{}, fmt.Errorf("read the end of the table: %w", err)
	}
	m, err := l.deliver(func(LoadedRow) error { return nil })
	return Position{ID: m.LastID, Revision: m.Revision}, err
}
