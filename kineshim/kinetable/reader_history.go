package kinetable

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/damage"
	"kineshim/kineshim/kinetable/rowname"
)

// historyNowSQL is historySQL plus everything else that History must know about the same snapshot,
// in each row, or in a row of NULLs if there is none. Rows above the compacted one are never
// deleted, so searching for any of them is fast.
const (
	historyNowSQL = `SELECT k.*, p.* FROM (SELECT s.identity_upto, c.prev_revision::bigint AS compact_upto,
		c.ks_revision AS compact_revision,
			c.ks_create AS compact_of, c.ks_key AS compact_target,
			CASE WHEN c.prev_revision >= $2::bigint THEN true
				ELSE EXISTS (SELECT FROM kine WHERE id >= $2::bigint) END AS reached
			FROM kineshim_state s LEFT JOIN kine c ON c.name = '` + rowname.Compact + `') p
		LEFT JOIN LATERAL (` + historySQL + `) k ON true`
	historyNowColumns = rowColumnCount + 8
)

// Values is like Store.Values. A *MissingError may mean a row that isn't replayed yet.
func (r *Reader) Values(ctx context.Context, ids []int64, each func(id int64, value []byte) error) error {
	if len(ids) == 0 {
		return nil
	}
	v := newValueReader(ids, each)
	var failed error
	err := r.repeat(ctx, nil, func() (bool, error) {
		before := len(v.left)
		err := r.with(ctx, v.read)
		if v.failed { // each's error, even if it looks like another
			failed, err = err, nil
		}
		return len(v.left) < before, err
	})
	if err = cmp.Or(failed, err); err != nil {
		return fmt.Errorf("read values: %w", err)
	}
	return nil
}

// HistoryPage is like Store.HistoryPage, and returns the table's compacted revision, no older than
// the rows. Rows of earlier revisions may be missing. The error is ErrBehind if the table hasn't
// reached uptoID.
func (r *Reader) HistoryPage(ctx context.Context, afterID, uptoID int64, p Page,
) (rows []HistoryRow, more bool, compacted int64, err error) {
	err = r.repeat(ctx, nil, func() (bool, error) {
		return false, r.with(ctx, func(ctx context.Context, conn *pgx.Conn) error {
			h := historyReader{}
			if err := query(ctx, conn, selectHistory, p.args(afterID, uptoID), historyNowColumns, h.take); err != nil {
				return err
			}
			if err := h.check(uptoID); err != nil {
				return err
			}
			var err error
			rows, more, compacted = h.rows, p.filled(len(h.rows), h.bytes), h.compacted()
			if compacted < 0 {
				compacted, err = r.compactedByKine(ctx, conn)
			}
			return err
		})
	})
	if err != nil {
		return nil, false, 0, fmt.Errorf("read history: %w", err)
	}
	return rows, more, compacted, nil
}

// historyReader decodes the rows of historyNowSQL.
type historyReader struct {
	rows         []HistoryRow
	bytes        int64 // of the rows' values
	answered     bool
	compact      *compactRow // nil if there is none
	identityUpto int64
	reached      bool
}

func (h *historyReader) take(f [][]byte) error {
	now := f[rowColumnCount+2:]
	if !h.answered {
		h.answered = true
		h.identityUpto, h.reached = bigint(now[0]), len(now[5]) == 1 && now[5][0] != 0
		if now[1] != nil {
			h.compact = &compactRow{compacted: bigint(now[1]), revision: bigint(now[2]), revisionOf: bigint(now[3])}
			h.compact.aim(now[4])
		}
	}
	if f[0] == nil {
		return nil
	}
	r, err := scanVersioned(f, h.identityUpto)
	if err != nil {
		return err
	}
	if n := len(h.rows); n > 0 && h.rows[n-1].ID >= r.ID {
		return damage.Mismatch("row %d comes after row %d", r.ID, h.rows[n-1].ID)
	}
	h.rows = append(h.rows, withValues(r, f))
	h.bytes += valueBytes(f)
	return nil
}

func (h *historyReader) check(uptoID int64) error {
	switch {
	case !h.answered:
		return ErrNoTable
	case h.compact == nil:
		return errNoCompactRow
	case !h.reached && h.compact.compacted < uptoID:
		return fmt.Errorf("%w: row %d", ErrBehind, uptoID)
	}
	return nil
}

// compacted returns the compacted revision, or -1 if kine has set it: then it depends on the newest
// rows.
func (h *historyReader) compacted() int64 {
	switch c := h.compact; {
	case c.compacted <= h.identityUpto:
		return c.compacted
	case c.byUs():
		return c.revision
	}
	return -1
}

// compactedByKine finds the compacted revision as Load does, but reads only the newest rows.
func (r *Reader) compactedByKine(ctx context.Context, conn *pgx.Conn) (int64, error) {
	var newest int64
	err := query(ctx, conn, selectNewest, [][]byte{encoded(math.MaxInt64)}, 1, func(f [][]byte) error {
		newest = bigint(f[0])
		return nil
	})
	if err != nil {
		return 0, err
	}
	l := readerLoad{reader: r, afterID: max(0, newest-1)}
	if err := l.read(ctx, conn); err != nil {
		return 0, err
	}
	m, err := l.deliver(func(LoadedRow) error { return nil })
	return m.Compacted, err
}
