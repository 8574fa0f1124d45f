package kinetable

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/pgencode"
)

const (
	selectLengths = "ks_value_lengths"

	// lengthsSQL doesn't read values that are stored outside their rows.
	lengthsSQL = `SELECT COALESCE(octet_length(value), 0)::bigint + COALESCE(octet_length(old_value), 0)
		FROM unnest($1::bigint[]) WITH ORDINALITY AS wanted(row, place) LEFT JOIN kine ON id = row ORDER BY place`
)

// ValueLengths returns roughly the length of each row's value plus its old value, in the order of
// ids; 0 for a row that is missing.
func (s *Store) ValueLengths(ctx context.Context, ids []int64) ([]int64, error) {
	lengths := make([]int64, 0, len(ids))
	err := s.read(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		lengths = lengths[:0]
		return query(ctx, conn, selectLengths, [][]byte{pgencode.BigintArray(ids)}, 1, func(f [][]byte) error {
			lengths = append(lengths, bigint(f[0]))
			return nil
		})
	})
	if err == nil && len(lengths) != len(ids) {
		err = errShort
	}
	if err != nil {
		return nil, fmt.Errorf("read the lengths of values: %w", err)
	}
	return lengths, nil
}
