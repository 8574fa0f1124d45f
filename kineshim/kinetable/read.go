package kinetable

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"kineshim/internal/damage"
	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/pgencode"
	"kineshim/kineshim/kinetable/rowname"
)

const (
	selectValues  = "ks_values"
	selectRows    = "ks_rows"
	selectHistory = "ks_history"
	selectNewest  = "ks_newest"
	selectCompact = "ks_compact_row"
	selectSizes   = "ks_sizes"

	// rowColumns are the columns of a LoadedRow, in the order in which scan expects them.
	// octet_length doesn't read a value that is stored outside its row.
	rowColumns = `id::bigint, name, created, deleted, create_revision::bigint, prev_revision::bigint, lease,
		ks_revision, ks_version, ks_create, ks_lease, ks_key, octet_length(value) AS size`
	rowColumnCount = 13

	valuesSQL = `SELECT id::bigint, name = '` + rowname.CompactAPI + `', value FROM kine WHERE id = ANY ($1::bigint[])`
	// rowsSQL returns rows in the order in which their IDs are listed.
	rowsSQL = `SELECT ` + rowColumns + `, value, (SELECT identity_upto FROM kineshim_state)
		FROM unnest($1::bigint[]) WITH ORDINALITY AS wanted(row, place) JOIN kine ON id = row ORDER BY place`
	sizesSQL = `SELECT id::bigint, name, ks_key, octet_length(value)::bigint, CASE WHEN name = '` +
		rowname.CompactAPI + `' THEN value END FROM kine
		WHERE id > $1::bigint AND id <= $2::bigint AND ` + rowname.IsClients + ` ORDER BY id LIMIT $3::bigint`
	// historySQL stops after the row with which the values reach $4 bytes. Values that are stored
	// outside their row are read only for the rows that are returned.
	historySQL = `SELECT ` + historyColumns + ` FROM (
			SELECT *, sum(bytes) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) - bytes AS before FROM (
				SELECT ` + rowColumns + `, value, old_value,
					COALESCE(octet_length(value), 0) + COALESCE(octet_length(old_value), 0) AS bytes FROM kine
				WHERE id > $1::bigint AND id <= $2::bigint AND ` + rowname.IsClients + ` ORDER BY id LIMIT $3::bigint) r) r
		WHERE before < $4::bigint ORDER BY id`
	historyColumns = `id, name, created, deleted, create_revision, prev_revision, lease,
		ks_revision, ks_version, ks_create, ks_lease, ks_key, size, value, old_value`
	newestSQL = `SELECT id::bigint FROM kine WHERE id <= $1::bigint AND ` + rowname.IsClients + ` ORDER BY id DESC LIMIT 1`
)

var readStatements = map[string]string{
	selectValues:   valuesSQL,
	selectRows:     rowsSQL,
	selectHistory:  historySQL,
	selectAttempt:  attemptSQL,
	selectAttempts: attemptsSQL,
	selectNewest:   newestSQL,
	selectSizes:    sizesSQL,
	selectLengths:  lengthsSQL,
	selectCompact:  `SELECT ` + rowColumns + ` FROM kine WHERE name = '` + rowname.Compact + `'`,
}

// readSettings make PostgreSQL use an index even if it has no statistics or expects many rows:
// reads must not take longer in a large table. Load, which reads all rows, has settings of its own.
var readSettings = map[string]string{
	"default_transaction_read_only": "on",
	"enable_seqscan":                "off",
	"enable_bitmapscan":             "off",
}

var binaryFormat = []int16{pgtype.BinaryFormatCode}

// errShort is returned if PostgreSQL's rows don't match the query, which is never expected.
var errShort = damage.Mismatch("PostgreSQL returned the wrong number of rows")

// Values calls each once with the value of each of the rows, in any order. An ID that is listed
// twice counts once. The callee owns the value; an empty one is nil. If Values returns nil, each
// was called for all rows. An error is a *MissingError if a row is missing, or comes from each or
// the database.
func (s *Store) Values(ctx context.Context, ids []int64, each func(id int64, value []byte) error) error {
	if len(ids) == 0 {
		return nil
	}
	v := newValueReader(ids, each)
	if err := s.read(ctx, v.read); err != nil {
		return fmt.Errorf("read values: %w", err)
	}
	return nil
}

// valueReader calls each once for each of the wanted rows, even if read is repeated after an error.
type valueReader struct {
	wanted []int64
	each   func(id int64, value []byte) error
	left   map[int64]struct{} // the wanted rows that haven't been found
	failed bool               // each has returned an error
}

func newValueReader(ids []int64, each func(id int64, value []byte) error) *valueReader {
	v := &valueReader{wanted: ids, each: each, left: make(map[int64]struct{}, len(ids))}
	for _, id := range ids {
		v.left[id] = struct{}{}
	}
	return v
}

// read reads the rows that haven't been found yet.
func (v *valueReader) read(ctx context.Context, conn *pgx.Conn) error {
	ids := v.missing()
	if err := query(ctx, conn, selectValues, [][]byte{pgencode.BigintArray(ids)}, 3, v.take); err != nil {
		return err
	}
	if ids = v.missing(); len(ids) > 0 {
		return &MissingError{ID: ids[0]}
	}
	return nil
}

func (v *valueReader) missing() []int64 {
	if len(v.left) == len(v.wanted) {
		return v.wanted
	}
	var ids []int64
	for _, id := range v.wanted {
		if _, ok := v.left[id]; ok {
			ids = append(ids, id)
		}
	}
	return ids
}

func (v *valueReader) take(row [][]byte) error {
	id, value := bigint(row[0]), row[2]
	if _, wanted := v.left[id]; !wanted { // a stale index leads to other rows
		return errShort
	}
	delete(v.left, id)
	if len(row[1]) == 1 && row[1][0] != 0 && value != nil {
		_, value = rowname.DecodeVersion(value)
	}
	err := v.each(id, own(value))
	v.failed = err != nil
	return err
}

// Rows calls each once for each of the rows, in the order of ids, with its value, which is valid only
// during the call, and without the old one. It keeps none in memory. If it returns nil, each was
// called for all rows. An error is a *MissingError if a row is missing, or comes from each or the
// database.
func (s *Store) Rows(ctx context.Context, ids []int64, each func(HistoryRow) error) error {
	r := rowReader{wanted: ids, each: each}
	if err := s.read(ctx, r.read); err != nil {
		return fmt.Errorf("read rows: %w", err)
	}
	return nil
}

// rowReader calls each once for each of the wanted rows, even if read is repeated after an error.
type rowReader struct {
	wanted []int64 // the remaining IDs
	each   func(HistoryRow) error
	failed bool // each has returned an error
}

// read reads the rows that are left.
func (r *rowReader) read(ctx context.Context, conn *pgx.Conn) error {
	if len(r.wanted) == 0 {
		return nil
	}
	err := query(ctx, conn, selectRows, [][]byte{pgencode.BigintArray(r.wanted)}, rowColumnCount+2, r.take)
	if err != nil {
		return err
	}
	if len(r.wanted) > 0 {
		return &MissingError{ID: r.wanted[0]}
	}
	return nil
}

func (r *rowReader) take(f [][]byte) error {
	row, err := scanVersioned(f, bigint(f[rowColumnCount+1]))
	switch {
	case err != nil:
		return err
	case len(r.wanted) == 0:
		return errShort
	case row.ID != r.wanted[0]:
		return &MissingError{ID: r.wanted[0]}
	}
	r.wanted = r.wanted[1:]
	value := f[rowColumnCount]
	if row.Key == rowname.CompactKey && value != nil {
		_, value = rowname.DecodeVersion(value)
	}
	err = r.each(HistoryRow{LoadedRow: row, Value: value})
	r.failed = err != nil
	return err
}

// History returns the rows with afterID < ID <= uptoID that aren't compacted, ascending, at most
// limit. If there are fewer than limit, these are all.
func (s *Store) History(ctx context.Context, afterID, uptoID int64, limit int) ([]HistoryRow, error) {
	rows, _, err := s.HistoryPage(ctx, afterID, uptoID, Page{Rows: limit, Bytes: math.MaxInt64})
	return rows, err
}

// Page limits how much is read at a time.
type Page struct {
	Rows int
	// Bytes limits the total size of the values, including old values. The last row may exceed it.
	Bytes int64
}

// args returns the arguments of historySQL.
func (p Page) args(afterID, uptoID int64) [][]byte {
	return [][]byte{encoded(afterID), encoded(uptoID), encoded(int64(p.Rows)), encoded(p.Bytes)}
}

// filled reports whether a page of that many rows and bytes reached a limit, so that more rows may
// follow.
func (p Page) filled(rows int, bytes int64) bool { return rows >= p.Rows || bytes >= p.Bytes }

// valueBytes returns what a row of historySQL counts for Page.Bytes.
func valueBytes(f [][]byte) int64 { return int64(len(f[rowColumnCount]) + len(f[rowColumnCount+1])) }

// HistoryPage is like History, but also limits the rows by size. more reports whether there may be
// more rows.
func (s *Store) HistoryPage(ctx context.Context, afterID, uptoID int64, p Page,
) (rows []HistoryRow, more bool, err error) {
	identityUpto, bytes := s.identityUpto.Load(), int64(0)
	one := func(fields [][]byte) error {
		r, err := scanVersioned(fields, identityUpto)
		rows = append(rows, withValues(r, fields))
		bytes += valueBytes(fields)
		return err
	}
	err = s.read(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		rows, bytes = nil, 0
		return query(ctx, conn, selectHistory, p.args(afterID, uptoID), rowColumnCount+2, one)
	})
	if err != nil {
		return nil, false, fmt.Errorf("read history: %w", err)
	}
	return rows, p.filled(len(rows), bytes), nil
}

// Sizes returns the rows with afterID < ID <= uptoID, ascending, at most limit, with the length of
// each value instead of the value. If there are fewer than limit, these are all.
func (s *Store) Sizes(ctx context.Context, afterID, uptoID int64, limit int) ([]RowSize, error) {
	var rows []RowSize
	one := func(f [][]byte) error {
		r := RowSize{ID: bigint(f[0]), Key: rowname.KeyOf(f[1], f[2]), Bytes: int(bigint(f[3]))}
		if f[4] != nil {
			_, value := rowname.DecodeVersion(f[4])
			r.Bytes = len(value)
		}
		rows = append(rows, r)
		return nil
	}
	args := [][]byte{encoded(afterID), encoded(uptoID), encoded(int64(limit))}
	err := s.read(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		rows = nil
		return query(ctx, conn, selectSizes, args, 5, one)
	})
	if err != nil {
		return nil, fmt.Errorf("read the sizes of values: %w", err)
	}
	return rows, nil
}

// withValues adds a row's values, which follow rowColumns.
func withValues(r LoadedRow, f [][]byte) HistoryRow {
	value, old := f[rowColumnCount], f[rowColumnCount+1]
	if r.Key == rowname.CompactKey && value != nil {
		_, value = rowname.DecodeVersion(value)
	}
	if r.Key == rowname.CompactKey && old != nil {
		_, old = rowname.DecodeVersion(old)
	}
	return HistoryRow{LoadedRow: r, Value: own(value), OldValue: own(old)}
}

// query runs a prepared statement and calls one for each row, whose bytes are valid only during the
// call. It returns nil only if it has read all rows.
func query(ctx context.Context, conn *pgx.Conn, statement string, args [][]byte, columns int,
	one func([][]byte) error) error {
	result := conn.PgConn().ExecPrepared(ctx, statement, args, binaryFormat, binaryFormat)
	rows := int64(0)
	var failed error
	for result.NextRow() {
		rows++
		if fields := result.Values(); len(fields) != columns {
			failed = errShort
		} else {
			failed = one(fields)
		}
		if failed != nil {
			connpool.Abandon(conn) // instead of reading the rest
			break
		}
	}
	tag, err := result.Close()
	switch {
	case failed != nil:
		return failed
	case err != nil:
		return err
	case tag.RowsAffected() != rows:
		return errShort
	}
	return nil
}

// scan decodes a row's first columns, rowColumns.
func scan(f [][]byte, identityUpto int64) (LoadedRow, error) {
	// Since 0.16.6 and 0.17.3, kine leaves create_revision NULL in rows that create a key. It reads
	// any NULL as 0.
	for i, column := range [...]string{"id", "name", "created", "deleted"} {
		if f[i] == nil {
			return LoadedRow{}, fmt.Errorf("row %s has no %s", number(f[0]), column)
		}
	}
	r := LoadedRow{
		ID: bigint(f[0]), Key: rowname.KeyOf(f[1], f[11]), Created: integer(f[2]) != 0, Deleted: integer(f[3]) != 0,
		CreateRevision: bigint(f[4]), CreateID: bigint(f[4]), PrevID: bigint(f[5]), TTL: integer(f[6]),
		Version: bigint(f[8]), Lease: bigint(f[10]), Size: integer(f[12]),
	}
	r.Revision = r.ID
	if r.ID > identityUpto {
		if f[7] != nil {
			r.Revision = bigint(f[7])
		}
		if f[9] != nil {
			r.CreateRevision = bigint(f[9])
		}
	}
	if r.Created && r.Deleted {
		r.Created, r.OldOmitted = false, true
	}
	if r.Created || r.Deleted {
		r.CreateRevision, r.CreateID = 0, 0
	}
	if r.Created && r.Version == 0 {
		r.Version = 1
	}
	return r, nil
}

// scanVersioned is scan for a row whose value, or at least a version in it, follows rowColumns.
func scanVersioned(f [][]byte, identityUpto int64) (LoadedRow, error) {
	r, err := scan(f, identityUpto)
	if stored := f[rowColumnCount]; r.Key == rowname.CompactKey && stored != nil {
		_, value := rowname.DecodeVersion(stored)
		r.Version, r.Size = versionOf(r, stored), int64(len(value))
	}
	return r, err
}

// versionOf returns the version of a row of Kubernetes' compact_rev_key, given its stored value:
// kine keeps the version there instead of in a column.
func versionOf(r LoadedRow, stored []byte) int64 {
	version, _ := rowname.DecodeVersion(stored)
	if r.Version > 1 || version == 0 {
		return r.Version
	}
	return version
}

// bigint decodes an int8, and integer an int4. NULL is 0.
func bigint(b []byte) int64 {
	if len(b) != 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b))
}

func integer(b []byte) int64 {
	if len(b) != 4 {
		return 0
	}
	return int64(int32(binary.BigEndian.Uint32(b)))
}

func encoded(v int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(v)) }

func number(b []byte) string { return strconv.FormatInt(bigint(b), 10) }

// own copies bytes that belong to a connection. Empty ones become nil.
func own(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return bytes.Clone(b)
}

// Size returns the table's size on disk in bytes, with its indexes, and an estimate of how much of
// it is in use, based on a sample of its rows.
func (s *Store) Size(ctx context.Context) (total, inUse int64, err error) {
	err = s.read(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
		total, inUse, err = sizeOf(ctx, conn)
		return err
	})
	if err != nil {
		return 0, 0, fmt.Errorf("read the size: %w", err)
	}
	return total, inUse, nil
}

func sizeOf(ctx context.Context, conn *pgx.Conn) (total, inUse int64, err error) {
	var pages, indexes int64
	err = conn.QueryRow(ctx,
		`SELECT pg_total_relation_size('kine'), pg_relation_size('kine') / current_setting('block_size')::bigint,
		pg_indexes_size('kine')`).Scan(&total, &pages, &indexes)
	if err != nil || pages == 0 {
		return total, indexes, err
	}
	percent := min(100, 100*float64(sampledPages)/float64(pages))
	var rows int64
	err = conn.QueryRow(ctx,
		`SELECT count(*), COALESCE(sum(`+rowHead+` + pg_column_size(k.*)), 0) FROM kine k TABLESAMPLE SYSTEM (`+
			strconv.FormatFloat(percent, 'f', -1, 64)+`)`).Scan(&rows, &inUse)
	return total, min(total, indexes+int64(float64(inUse)*100/percent)), err
}

const (
	// sampledPages limits Size's sampling to a few milliseconds.
	sampledPages = 200
	// rowHead is a row's overhead in a page: its line pointer. pg_column_size includes its header.
	rowHead = "4"
)
