package kinetable

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/rowname"
)

const writersSQL = `SELECT id, xmin::text::bigint FROM kine WHERE id < $1 AND name <> '` + rowname.Compact + `'
	ORDER BY id DESC LIMIT 10000`

// AppendedBy calls each, ascending by ID, for the rows at the end of the table that the PostgreSQL
// transactions with the given IDs wrote. It leaves out earlier rows that they only moved or updated.
func (r *Reader) AppendedBy(ctx context.Context, xids []uint32, each func(HistoryRow) error) error {
	xids = slices.Sorted(slices.Values(xids))
	var ids []int64
	for before, more := int64(math.MaxInt64), true; more; {
		var page []struct{ ID, XID int64 }
		err := r.with(ctx, func(ctx context.Context, conn *pgx.Conn) error {
			rows, err := conn.Query(ctx, writersSQL, before)
			if err == nil {
				page, err = pgx.CollectRows(rows, pgx.RowToStructByPos[struct{ ID, XID int64 }])
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("find the rows of transactions: %w", err)
		}
		more = len(page) > 0
		for _, row := range page {
			if _, more = slices.BinarySearch(xids, uint32(row.XID)); !more {
				break
			}
			ids, before = append(ids, row.ID), row.ID
		}
	}
	if len(ids) == 0 {
		return nil
	}
	slices.Reverse(ids)
	return r.Rows(ctx, ids, each)
}
