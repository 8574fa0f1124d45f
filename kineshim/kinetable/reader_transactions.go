package kinetable

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// writtenBySQL scans the table, since no index covers xmin.
const writtenBySQL = `SELECT id FROM kine WHERE xmin::text::bigint IN (SELECT unnest($1::bigint[]))
	AND name <> '` + compactName + `' ORDER BY id`

// WrittenBy calls each for the rows that the PostgreSQL transactions with the given IDs wrote,
// ascending by ID.
func (r *Reader) WrittenBy(ctx context.Context, xids []uint32, each func(HistoryRow) error) error {
	var ids []int64
	err := r.with(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, writtenBySQL, xids)
		if err == nil {
			ids, err = pgx.CollectRows(rows, pgx.RowTo[int64])
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("find the rows of transactions: %w", err)
	}
	if len(ids) == 0 {
		return nil
	}
	return r.Rows(ctx, ids, each)
}
