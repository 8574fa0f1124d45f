package kinetable

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/damage"
	"kineshim/kineshim/kinetable/rowname"
)

const (
	selectPiece = "ks_piece"

	pieceSQL = `SELECT ` + rowColumns + `, CASE WHEN name = '` + rowname.CompactAPI + `' THEN value END FROM kine
		WHERE id > $1::bigint AND id < $2::bigint AND name <> '` + rowname.Compact + `' ORDER BY id DESC LIMIT $3::bigint`
	// pieceRows is how many rows one statement of Reader.Load reads. That takes about 50 ms; a
	// standby waits a quarter of a second before it cancels a statement.
	pieceRows = 20_000
	// maxLoads limits how often a Load restarts.
	maxLoads = 20

	// tableStateSQL returns what is in the table besides client rows, all from one snapshot. It is one
	// statement, because a standby terminates the session of a transaction that blocks replay between
	// two statements.
	tableStateSQL = `SELECT s.lease_clock_ms, s.identity_upto, coalesce(pg_relation_filenode('kine'), 0)::bigint,
		coalesce(c.id, 0)::bigint, coalesce(c.prev_revision, 0)::bigint, coalesce(c.ks_revision, 0), coalesce(c.ks_create, 0),
		coalesce(c.ks_version, 0), c.ks_key, l.ids, l.ttls, l.expires
		FROM kineshim_state s LEFT JOIN kine c ON c.name = '` + rowname.Compact + `',
		(SELECT coalesce(array_agg(id), '{}') AS ids, coalesce(array_agg(ttl), '{}') AS ttls,
			coalesce(array_agg(expires_ms), '{}') AS expires FROM kineshim_lease) l`
)

// errTableChanged makes a Load restart: a revision beyond what it has read is compacted, or the
// table was replaced.
var errTableChanged = errors.New("the table was compacted or replaced while it was being read")

// tableState holds what is in the table besides client rows.
type tableState struct {
	identityUpto int64
	file         int64 // changes with Replace
	compact      compactRow
	clockMS      int64
	leases       []LeaseRow
}

// Load is like Store.Load, but reads the rows in pieces, each of which includes changes made since
// the last. Rows that are garbage at Meta's Compacted, which no read at that revision or later
// needs, may or may not be included. Meta's LastID and Revision describe what was delivered: all
// rows up to there, except such garbage, and none after. Compacted, which is never after Revision,
// LeaseClock and Leases are from a moment after the last row was read. So Leases may lack a row's
// lease, or have one that no row has yet.
//
// All rows are in memory before each is first called, and are released piece by piece.
//
// It relies on what an engine ensures: rows become visible in the order of their IDs, and those of
// a key are deleted oldest first. The pieces are read from the newest row to the oldest, so no row
// is included without the tombstone that deleted it: when a tombstone is gone, the rows before it
// are too. The error is ErrNoTable if our table doesn't exist.
func (r *Reader) Load(ctx context.Context, each func(LoadedRow) error) (Meta, error) {
	l, err := r.load(ctx, 0)
	if err != nil {
		return Meta{}, fmt.Errorf("load the table in pieces: %w", err)
	}
	meta, err := l.deliver(each)
	if err != nil {
		return Meta{}, fmt.Errorf("load the table in pieces: %w", err)
	}
	return meta, nil
}

// load reads the rows after an ID, and restarts if necessary.
func (r *Reader) load(ctx context.Context, afterID int64) (*readerLoad, error) {
	var err error
	for range maxLoads {
		l := &readerLoad{reader: r, afterID: afterID}
		err = r.with(ctx, l.read)
		if err == nil {
			return l, nil
		}
		if !errors.Is(err, errTableChanged) && !isConflict(err) || ctx.Err() != nil {
			return nil, err
		}
		r.log.Debug("restarting the table load", "error", err)
	}
	return nil, fmt.Errorf("%d times: %w", maxLoads, err)
}

// readerLoad is a load in pieces.
type readerLoad struct {
	reader  *Reader
	afterID int64

	digests    state         // from before the first piece; zero if the table has none
	tableState tableState    // from after the last piece
	pieces     [][]LoadedRow // descending, as the rows in them are
	before     int64         // the next piece begins before this ID
}

// read uses a single connection, so that a load doesn't mix the rows of two PostgreSQL instances.
func (l *readerLoad) read(ctx context.Context, conn *pgx.Conn) error {
	began, err := l.reader.tableState(ctx, conn)
	if err != nil {
		return err
	}
	l.before = math.MaxInt64
	if err := l.readDigests(ctx, conn); err != nil {
		return err
	}
	for all := false; !all; {
		err := l.reader.repeat(ctx, conn, func() (more bool, err error) {
			before := l.before
			all, err = l.piece(ctx, conn, began.identityUpto)
			return l.before < before, err
		})
		if err != nil {
			return err
		}
	}
	now, err := l.reader.tableState(ctx, conn)
	if err != nil {
		return err
	}
	// Everything that was compacted when the load began counts as read, whether or not its rows are
	// gone.
	reached := max(l.newest(), now.compact.id, began.compact.compacted)
	if now.identityUpto != began.identityUpto || now.file != began.file || now.compact.compacted > reached ||
		l.digests.meta.Digest.Known && now.compact.id != began.compact.id {
		return errTableChanged
	}
	l.tableState = *now
	return nil
}

// readDigests reads the digests for a load of the whole table, which then ends at the row that they
// describe.
func (l *readerLoad) readDigests(ctx context.Context, conn *pgx.Conn) error {
	if l.afterID > 0 {
		return nil
	}
	return l.reader.repeat(ctx, conn, func() (bool, error) {
		s, err := digestState(ctx, conn)
		if s.meta.Digest.Known {
			l.digests, l.before = s, s.newestID+1
		}
		return false, err
	})
}

func (l *readerLoad) newest() int64 {
	if len(l.pieces) == 0 {
		return l.afterID
	}
	return l.pieces[0][0].ID
}

// piece reads the next piece. It reads all of it into memory before anything else: a statement that
// waits for its client blocks replay and can't be canceled. What a canceled statement has returned
// is valid, and the next one continues after it.
func (l *readerLoad) piece(ctx context.Context, conn *pgx.Conn, identityUpto int64) (all bool, err error) {
	limit := l.reader.piece
	var rows []LoadedRow
	if n := len(l.pieces); n > 0 {
		rows = make([]LoadedRow, 0, len(l.pieces[n-1])) // this one will be as long as the last
	}
	args := [][]byte{encoded(l.afterID), encoded(l.before), encoded(int64(limit))}
	err = query(ctx, conn, selectPiece, args, rowColumnCount+1, func(f [][]byte) error {
		r, err := scanVersioned(f, identityUpto)
		if err != nil {
			return err
		}
		if r.ID >= l.before {
			return damage.Mismatch("row %d comes before row %d", l.before, r.ID)
		}
		l.before = r.ID
		rows = append(rows, r)
		return nil
	})
	if len(rows) > 0 {
		l.pieces = append(l.pieces, rows)
	}
	return err == nil && len(rows) < limit, err
}

// deliver calls each for the rows and releases them.
func (l *readerLoad) deliver(each func(LoadedRow) error) (Meta, error) {
	compact := &l.tableState.compact
	l.digests.identityUpto = l.tableState.identityUpto
	rows := loader{state: l.digests, lastID: l.afterID,
		each: func(r LoadedRow, _ [][]byte) error { return each(r) }}
	if compact.id <= l.afterID {
		rows.compact = compact
	}
	for n, piece := range slices.Backward(l.pieces) {

		for _, p := range slices.Backward(piece) {
			if rows.compact == nil && p.ID > compact.id {
				if err := rows.takeCompact(compact); err != nil {
					return Meta{}, err
				}
			}
			if err := rows.take(p, nil); err != nil {
				return Meta{}, err
			}
		}
		l.pieces = l.pieces[:n]
		clear(l.pieces[n : n+1])
	}
	if rows.compact == nil {
		if err := rows.takeCompact(compact); err != nil {
			return Meta{}, err
		}
	}
	m := Meta{
		LeaseClock: milliseconds(l.tableState.clockMS), Leases: l.tableState.leases, Access: l.digests.meta.Access,
	}
	err := rows.finish(&m)
	return m, err
}

func (r *Reader) tableState(ctx context.Context, conn *pgx.Conn) (*tableState, error) {
	b := new(tableState)
	err := r.repeat(ctx, conn, func() (bool, error) {
		var ids, ttls, expires []int64
		b.compact = compactRow{}
		c := &b.compact
		var target []byte
		err := conn.QueryRow(ctx, tableStateSQL).Scan(&b.clockMS, &b.identityUpto, &b.file, &c.id,
			&c.compacted, &c.revision, &c.revisionOf, &c.own, &target,
			&ids, &ttls, &expires)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return false, ErrNoTable
		case err != nil:
			return false, err
		case c.id == 0:
			return false, errNoCompactRow
		}
		c.aim(target)
		b.leases = nil
		for i, id := range ids {
			b.leases = append(b.leases, LeaseRow{ID: id, TTL: ttls[i], Expires: milliseconds(expires[i])})
		}
		return false, nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the state: %w", err)
	}
	return b, nil
}
