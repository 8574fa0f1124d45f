package kinetable

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/damage"
	"kineshim/kineshim/kinetable/rowname"
)

// loadSQL streams the table. It includes only those values that contain a version.
const loadSQL = `COPY (SELECT ` + rowColumns + `, CASE WHEN name = '` + rowname.CompactAPI +
	`' THEN value END FROM kine ORDER BY id)
	TO STDOUT (FORMAT binary)`

// loadMemory is work_mem for the sort. PostgreSQL sorts only if that is cheaper than the index. A
// million rows need 150 MB.
const loadMemory = "64MB"

// Load calls each for every committed row, ascending by ID, except for kine's own: compact_rev_key
// and those that fill gaps. Rows and Meta are from the same snapshot. An error from each aborts the
// load.
func (s *Store) Load(ctx context.Context, each func(LoadedRow) error) (Meta, error) {
	meta, err := s.inSnapshot(ctx, func(tx pgx.Tx, began state, m *Meta) error {
		if _, err := tx.Exec(ctx, "SET LOCAL enable_seqscan = on; SET LOCAL work_mem = '"+loadMemory+"'"); err != nil {
			return err
		}
		l := loader{state: began, each: func(r LoadedRow, _ [][]byte) error { return each(r) }}
		if err := copyRows(ctx, tx.Conn(), loadSQL, rowColumnCount+1, l.row); err != nil {
			return err
		}
		return l.finish(m)
	})
	if err != nil {
		return Meta{}, fmt.Errorf("load the table: %w", err)
	}
	return meta, nil
}

// inSnapshot builds a Meta in a transaction that sees one snapshot of the table. rows must fill in
// the fields that come from the rows.
func (s *Store) inSnapshot(ctx context.Context, rows func(tx pgx.Tx, began state, m *Meta) error) (Meta, error) {
	var meta Meta
	err := s.readers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly},
			func(tx pgx.Tx) error {
				began, err := readState(ctx, tx.Conn())
				if err != nil {
					return err
				}
				meta = began.meta
				s.identityUpto.Store(began.identityUpto)
				return rows(tx, began, &meta)
			})
	})
	if err == nil {
		s.pipeline.lastID.CompareAndSwap(0, meta.LastID)
	}
	return meta, err
}

// copyRows calls row for each row of a binary COPY.
func copyRows(ctx context.Context, conn *pgx.Conn, sql string, columns int, row func([][]byte) error) error {
	in := copyReader{columns: columns, row: row}
	tag, err := conn.PgConn().CopyTo(ctx, &in, sql)
	if err != nil {
		return err
	}
	if !in.done || tag.RowsAffected() != in.rows {
		return fmt.Errorf("%w: %d rows of %d, at the end: %v", errShort, in.rows, tag.RowsAffected(), in.done)
	}
	return nil
}

func loadLeases(ctx context.Context, conn *pgx.Conn) ([]LeaseRow, error) {
	rows, err := conn.Query(ctx, "SELECT id, ttl, expires_ms FROM kineshim_lease")
	if err != nil {
		return nil, fmt.Errorf("read the leases: %w", err)
	}
	leases, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (l LeaseRow, err error) {
		var ms int64
		err = row.Scan(&l.ID, &l.TTL, &ms)
		l.Expires = milliseconds(ms)
		return l, err
	})
	if err != nil {
		return nil, fmt.Errorf("read the leases: %w", err)
	}
	return leases, nil
}

var errNoCompactRow = damage.Mismatch("there is no row named %s", rowname.Compact)

// milliseconds converts a stored duration.
func milliseconds(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// loader interprets the rows.
type loader struct {
	state                                           // from before the rows
	each  func(r LoadedRow, columns [][]byte) error // columns: rowColumns and what the statement adds

	lastID, revision int64 // of the newest row
	offset           int64 // ID - Revision of the newest client row
	floor            int64 // the revision that kine's own rows represent
	compact          *compactRow
}

// compactRow is kine's own compact_rev_key. What kine sees as compacted, prev_revision, follows the
// deletion of rows (see Sweep). What clients were told is compacted may be ahead of that, and is in
// ks_key until then (see target).
type compactRow struct {
	id        int64
	own       int64 // the revision that the row itself represents, if not 0
	compacted int64 // the row ID that is compacted
	// revision belongs to row compacted, if revisionOf names that row. See the statement that
	// writes it.
	revision, revisionOf int64
}

// byUs reports whether the compacted revision is known. It isn't if kine, which sets only the row
// ID, has changed it since.
func (c *compactRow) byUs() bool { return c.revisionOf == c.compacted }

func (l *loader) row(f [][]byte) error {
	if string(f[1]) == rowname.Compact {
		return l.takeCompact(compactOf(f))
	}
	r, err := scanVersioned(f, l.identityUpto)
	if err != nil {
		return err
	}
	return l.take(r, f)
}

// take handles a row that isn't named compact_rev_key.
func (l *loader) take(r LoadedRow, f [][]byte) error {
	if err := l.advance(r.ID); err != nil {
		return err
	}
	if gap(r) {
		l.floor = max(l.floor, r.ID-l.offset)
		return nil
	}
	if r.Revision < l.revision || r.Revision > r.ID {
		return damage.Mismatch("row %d has revision %d, but the previous row has %d", r.ID, r.Revision, l.revision)
	}
	l.revision, l.offset = r.Revision, r.ID-r.Revision
	return l.each(r, f)
}

func (l *loader) takeCompact(c *compactRow) error {
	if err := l.advance(c.id); err != nil {
		return err
	}
	if l.compact != nil {
		return errors.New("there are several rows named " + rowname.Compact)
	}
	l.compact = c
	l.floor = max(l.floor, c.id-l.offset)
	if c.own != 0 && c.id > l.identityUpto {
		l.floor = c.own
	}
	return nil
}

func (l *loader) advance(id int64) error {
	if id <= l.lastID {
		return damage.Mismatch("row %d comes after row %d", id, l.lastID)
	}
	l.lastID = id
	return nil
}

// compactOf decodes the row named compact_rev_key from its rowColumns.
func compactOf(f [][]byte) *compactRow {
	c := &compactRow{id: bigint(f[0]), compacted: bigint(f[5]), revision: bigint(f[7]), own: bigint(f[8]),
		revisionOf: bigint(f[9])}
	c.aim(f[11])
	return c
}

// aim applies a target, unless it has been reached or kine has compacted beyond it.
func (c *compactRow) aim(target []byte) {
	if len(target) != targetBytes {
		return
	}
	if id := bigint(target[:8]); id > c.compacted {
		c.compacted, c.revisionOf, c.revision = id, id, bigint(target[8:])
	}
}

// gap reports whether a row is one with which kine fills gaps.
func gap(r LoadedRow) bool {
	return !r.Created && r.Deleted && r.PrevID == 0 && strings.HasPrefix(r.Key, "gap-")
}

func (l *loader) finish(m *Meta) error {
	c := l.compact
	if c == nil {
		return errNoCompactRow
	}
	m.LastID = max(l.lastID, c.compacted)
	m.Untouched = c.compacted == 0
	m.Revision = max(l.revision, l.floor)
	switch {
	case c.compacted <= l.identityUpto || l.offset == 0 && !c.byUs():
		m.Compacted = c.compacted
	case c.byUs():
		m.Compacted = c.revision
	default:
		// kine has set it, so its revision may be gone. Reads below this one aren't safe.
		m.Compacted = min(c.compacted, m.Revision)
	}
	m.Revision = max(m.Revision, m.Compacted)
	return l.finishDigest(m, c.compacted)
}

// copySignature starts PostgreSQL's binary COPY format. Flags and the length of an extension
// follow, both 0.
const copySignature = "PGCOPY\n\xff\r\n\x00"

var errCopy = errors.New("invalid COPY data from PostgreSQL")

// copyReader calls row for each row of a binary COPY that is written to it, in pieces of any size.
type copyReader struct {
	columns int
	row     func([][]byte) error // the fields are valid only during the call; NULL is nil

	rest   []byte // an incomplete row
	began  bool
	done   bool // the end marker has been read
	rows   int64
	fields [][]byte
}

// Write handles the next piece.
func (c *copyReader) Write(p []byte) (int, error) {
	data := p
	if len(c.rest) > 0 {
		c.rest = append(c.rest, p...)
		data = c.rest
	}
	if !c.began {
		const head = len(copySignature) + 8
		if len(data) < head {
			c.rest = append([]byte(nil), data...)
			return len(p), nil
		}
		if string(data[:len(copySignature)]) != copySignature || binary.BigEndian.Uint64(data[len(copySignature):head]) != 0 {
			return 0, errCopy
		}
		c.began, data = true, data[head:]
	}
	for len(data) > 0 {
		n, err := c.next(data)
		if err != nil {
			return 0, err
		}
		if n == 0 {
			break
		}
		data = data[n:]
	}
	c.rest = append(c.rest[:0], data...)
	return len(p), nil
}

// next reads a row at the start of data and returns its length; 0 if it is incomplete.
func (c *copyReader) next(data []byte) (int, error) {
	if len(data) < 2 {
		return 0, nil
	}
	n := int(int16(binary.BigEndian.Uint16(data)))
	at := 2
	if n == -1 && !c.done && len(data) == at {
		c.done = true
		return at, nil
	}
	if n != c.columns || c.done {
		return 0, errCopy
	}
	c.fields = c.fields[:0]
	for range n {
		if len(data) < at+4 {
			return 0, nil
		}
		size := int(int32(binary.BigEndian.Uint32(data[at:])))
		at += 4
		if size < 0 {
			c.fields = append(c.fields, nil)
			continue
		}
		if len(data)-at < size {
			return 0, nil
		}
		c.fields = append(c.fields, data[at:at+size:at+size])
		at += size
	}
	c.rows++
	return at, c.row(c.fields)
}
