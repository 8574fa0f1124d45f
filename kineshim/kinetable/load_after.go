package kinetable

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// ErrForeign is returned for a position that the table doesn't continue: it has another history,
// has lost the end of this one, or has compacted what follows the position.
var ErrForeign = errors.New("the table does not continue the history")

// Position is a point in the table's history: the ID of its newest row, or Meta's LastID, and the
// revision at that row. The zero Position is the beginning.
type Position struct{ ID, Revision int64 }

// LoadAfter is Load for a replica that already has the rows up to a position. It calls each only
// for the rows after that, with their values, and returns the same Meta as Load. Its duration
// depends on the number of those rows, not on the size of the table. But if the row at the position
// is compacted, it also looks at rows before it that are deleted and not yet vacuumed.
//
// If the table doesn't continue the position's history, the error is ErrForeign and each wasn't
// called. That happens if the history ends before the position or has another revision there, if
// revisions have become row IDs because kine has used the table, or if Replace has filled the
// table, with greater IDs. It also happens if a later revision is compacted, because deletions
// after the position may be missing, or if no row up to the position is left.
func (s *Store) LoadAfter(ctx context.Context, at Position, each func(HistoryRow) error) (Meta, error) {
	meta, err := s.inSnapshot(ctx, func(tx pgx.Tx, began state, m *Meta) error {
		c := continuation{at: at, each: each}
		c.rows = loader{state: began, each: c.deliver}
		return c.run(ctx, tx, m)
	})
	if err != nil {
		return Meta{}, fmt.Errorf("load the table after row %d: %w", at.ID, err)
	}
	return meta, nil
}

// continuation is a load that continues from a position. It starts with the newest client row up to
// there, so that the loader has the same state as if it had read everything before.
type continuation struct {
	at   Position
	each func(HistoryRow) error
	rows loader

	base    int64       // the ID of that row; 0 if there is none
	there   bool        // the row with the position's ID exists
	compact *compactRow // may be before base; if it isn't, it also comes with the rows
	checked bool
}

func (c *continuation) run(ctx context.Context, tx pgx.Tx, m *Meta) error {
	conn := tx.Conn()
	err := query(ctx, conn, selectNewest, [][]byte{encoded(c.at.ID)}, 1, func(f [][]byte) error {
		c.base = bigint(f[0])
		return nil
	})
	if err != nil {
		return err
	}
	err = query(ctx, conn, selectCompact, nil, rowColumnCount, func(f [][]byte) error {
		c.compact = compactOf(f)
		if c.compact.id < c.base {
			c.rows.compact = c.compact
		}
		return nil
	})
	if err != nil {
		return err
	}
	if c.compact == nil {
		return errNoCompactRow
	}
	fromBase := fmt.Sprintf("COPY (SELECT %s, value, old_value FROM kine WHERE id >= %d ORDER BY id) "+
		"TO STDOUT (FORMAT binary)", rowColumns, c.base)
	if err := copyRows(ctx, tx.Conn(), fromBase, rowColumnCount+2, c.row); err != nil {
		return err
	}
	if err := c.check(); err != nil {
		return err
	}
	if err := c.rows.finish(m); err != nil {
		return err
	}
	if m.LastID < c.at.ID || m.Revision < c.at.Revision {
		return c.foreign("the history ends at row %d, revision %d", m.LastID, m.Revision)
	}
	return nil
}

func (c *continuation) row(f [][]byte) error {
	switch id := bigint(f[0]); {
	case id == c.at.ID:
		c.there = true
	case id > c.at.ID:
		if err := c.check(); err != nil {
			return err
		}
	}
	return c.rows.row(f)
}

// deliver handles the client rows.
func (c *continuation) deliver(r LoadedRow, f [][]byte) error {
	switch {
	case r.ID <= c.at.ID:
		return nil
	case r.Revision < c.at.Revision:
		return c.foreign("row %d has revision %d", r.ID, r.Revision)
	}
	return c.each(withValues(r, f))
}

// check returns why the table doesn't continue the position's history. Call it when all rows up to
// the position have been read, and none after it.
func (c *continuation) check() error {
	if c.checked {
		return nil
	}
	c.checked = true
	at := c.at
	switch {
	case at == Position{}:
		return nil
	case c.compact.compacted > at.ID:
		return c.foreign("rows are compacted up to %d", c.compact.compacted)
	case c.base == at.ID:
		if c.rows.revision != at.Revision {
			return c.foreign("the row's revision is %d", c.rows.revision)
		}
		return nil
	case !c.there && c.compact.compacted < at.ID:
		return c.foreign("the row is missing but not compacted")
	case !c.there && c.compact.byUs() && c.compact.revision < at.Revision:
		return c.foreign("the row, which is compacted, had revision %d", c.compact.revision)
	case !c.there && c.base == 0:
		// Replace uses greater IDs than any earlier ones. A client row from before proves that it didn't
		// run.
		return c.foreign("no row up to that position remains")
	case c.rows.revision > at.Revision:
		return c.foreign("row %d has revision %d", c.base, c.rows.revision)
	case c.rows.identityUpto > 0 && c.base <= c.rows.identityUpto && at.ID != at.Revision:
		return c.foreign("kine has shown row IDs as revisions up to %d", c.rows.identityUpto)
	}
	return nil
}

func (c *continuation) foreign(why string, args ...any) error {
	return fmt.Errorf("%w up to row %d, revision %d: %s", ErrForeign, c.at.ID, c.at.Revision, fmt.Sprintf(why, args...))
}
