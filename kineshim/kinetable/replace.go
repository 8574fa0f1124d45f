package kinetable

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/pgencode"
	"kineshim/kineshim/kinetable/rowname"
	"kineshim/kineshim/kinetable/schema"
)

// copyBuffer is how much is sent to PostgreSQL at once.
const copyBuffer = 64 << 10

// widenColumns gives a table created by an old kine 64-bit IDs.
const widenColumns = "ALTER COLUMN id SET DATA TYPE BIGINT, ALTER COLUMN create_revision SET DATA TYPE BIGINT, " +
	"ALTER COLUMN prev_revision SET DATA TYPE BIGINT"

// Replace replaces the table's content with the rows, which yield receives in ascending order of
// ID, in one transaction. Load then returns the rows and meta. The rows must not use FetchOld.
// Don't call it together with Write, reads or Load; they would wait for it. An error from rows or
// yield aborts it. 32-bit columns are widened if the IDs need it; reopen the Store before you
// write.
func (s *Store) Replace(ctx context.Context, meta Meta, rows func(yield func(Row) error) error) error {
	var last int64
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return connpool.Synchronously(ctx, conn, func(tx pgx.Tx) error {
			var err error
			last, err = s.replace(ctx, tx, meta, rows)
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("replace the table: %w", err)
	}
	s.identityUpto.Store(0)
	s.pipeline.lastID.Store(last)
	return nil
}

func (s *Store) replace(ctx context.Context, tx pgx.Tx, meta Meta,
	rows func(yield func(Row) error) error) (lastID int64, err error) {
	if _, err := tx.Exec(ctx, "TRUNCATE kine, kineshim_lease"); err != nil {
		return 0, err
	}
	if meta.LastID > s.shape.MaxID/2 {
		// The table is empty, so this rewrites nothing. kine's own migration does the same.
		if _, err := tx.Exec(ctx, "ALTER TABLE kine "+widenColumns+"; ALTER SEQUENCE "+s.shape.Sequence+
			" AS bigint NO MAXVALUE"); err != nil {
			return 0, fmt.Errorf("widen the table's 32-bit columns: %w", err)
		}
	}
	in := restorer{naming: s.naming, compacted: meta.Compacted}
	if in.idBytes, in.revisionBytes, err = columnSizes(ctx, tx); err != nil {
		return 0, err
	}
	if err := in.copy(ctx, tx.Conn().PgConn(), rows); err != nil {
		return 0, err
	}
	if lastID, err = in.compactRow(ctx, tx, meta); err != nil {
		return 0, err
	}
	ids, ttls, expires := leaseColumns(meta.Leases)
	if _, err := tx.Exec(ctx,
		"INSERT INTO kineshim_lease (id, ttl, expires_ms) SELECT * FROM unnest($1::bigint[], $2::bigint[], $3::bigint[])",
		ids, ttls, expires); err != nil {
		return 0, fmt.Errorf("leases: %w", err)
	}
	if _, err := tx.Exec(ctx,
		`UPDATE kineshim_state SET lease_clock_ms = $1, identity_upto = 0, lineage = 0, digest = NULL,
			baseline_bytes = DEFAULT, access = COALESCE($2::bytea, access)`,
		meta.LeaseClock.Milliseconds(), meta.Access); err != nil {
		return 0, fmt.Errorf("state: %w", err)
	}
	_, err = tx.Exec(ctx, "SELECT setval("+schema.Quote(s.shape.Sequence)+", $1::bigint)", lastID)
	return lastID, err
}

// columnSizes returns the size in bytes of the table's IDs and of kine's revisions: 4 in old
// tables.
func columnSizes(ctx context.Context, tx pgx.Tx) (id, revision int, err error) {
	var previous int
	err = tx.QueryRow(ctx,
		`SELECT max(attlen) FILTER (WHERE attname = 'id'), max(attlen) FILTER (WHERE attname = 'create_revision'),
		max(attlen) FILTER (WHERE attname = 'prev_revision') FROM pg_attribute
			WHERE attrelid = 'kine'::regclass`).Scan(&id, &revision, &previous)
	if err == nil && revision != previous {
		err = errors.New("create_revision and prev_revision are of different types")
	}
	return id, revision, err
}

// restorer encodes rows for a binary COPY.
type restorer struct {
	naming                 rowname.Naming
	idBytes, revisionBytes int
	compacted              int64 // revision

	rows            int64
	firstID, lastID int64
	revision        int64 // of the last row
	compactedID     int64 // the last row at or before compacted
	compactKeyID    int64 // the last row of Kubernetes' compact_rev_key, and its stored value
	compactKeyValue []byte
	out             pgencode.Buffer
}

func (r *restorer) copy(ctx context.Context, conn *pgconn.PgConn, rows func(yield func(Row) error) error) error {
	reader, writer := io.Pipe()
	ended := make(chan error, 1)
	go func() { // exits once the other end of the pipe is closed; it is waited for
		err := r.write(writer, rows)
		writer.CloseWithError(err) // nil: EOF
		ended <- err
	}()
	tag, err := conn.CopyFrom(ctx, reader, "COPY kine ("+kineColumns+", "+ourColumns+") FROM STDIN (FORMAT binary)")
	reader.CloseWithError(errors.New("COPY has finished"))
	if failed := <-ended; failed != nil && (err == nil || ctx.Err() == nil) {
		return errors.Join(failed, err)
	}
	if err == nil && tag.RowsAffected() != r.rows {
		err = errShort
	}
	return err
}

func (r *restorer) write(to io.Writer, rows func(yield func(Row) error) error) error {
	w := bufio.NewWriterSize(to, copyBuffer)
	if _, err := w.WriteString(copySignature + "\x00\x00\x00\x00\x00\x00\x00\x00"); err != nil {
		return err
	}
	err := rows(func(row Row) error {
		if err := r.take(row); err != nil {
			return err
		}
		_, err := w.Write(r.out.Buf)
		return err
	})
	if err != nil {
		return err
	}
	if err := binary.Write(w, binary.BigEndian, int16(-1)); err != nil {
		return err
	}
	return w.Flush()
}

// take encodes one row into out.
func (r *restorer) take(row Row) error {
	switch {
	case row.ID <= r.lastID || row.Revision < r.revision || row.Revision > row.ID || row.Revision < 1:
		return fmt.Errorf("row %d of revision %d comes after row %d of revision %d", row.ID, row.Revision,
			r.lastID, r.revision)
	case row.FetchOld:
		return fmt.Errorf("row %d has no old value", row.ID)
	}
	stored := stored(r.naming, []Row{row}, 0)
	if row.Key == rowname.CompactKey {
		stored.fetch = false
		if row.PrevID != 0 && !row.Created {
			stored.oldValue = rowname.EncodeVersion(max(row.Version-1, 1), row.OldValue)
			if row.PrevID == r.compactKeyID {
				stored.oldValue = r.compactKeyValue
			}
		}
		r.compactKeyID, r.compactKeyValue = row.ID, stored.value
	}
	r.rows++
	if r.rows == 1 {
		r.firstID = row.ID
	}
	if row.Revision <= r.compacted {
		r.compactedID = row.ID
	}
	r.lastID, r.revision = row.ID, row.Revision
	r.out.Buf = r.out.Buf[:0]
	r.out.Int16(14)
	stored.encode(&r.out, r.idBytes, r.revisionBytes)
	return nil
}

// compactRow inserts kine's own row so that Load returns meta. It returns the table's last ID.
func (r *restorer) compactRow(ctx context.Context, tx pgx.Tx, meta Meta) (lastID int64, err error) {
	if meta.Compacted > meta.Revision || meta.Revision > meta.LastID || r.revision > meta.Revision ||
		r.lastID > meta.LastID || meta.LastID < 1 {
		return 0, fmt.Errorf("the last row is %d at revision %d, which contradicts last ID %d, revision %d, compacted %d",
			r.lastID, r.revision, meta.LastID, meta.Revision, meta.Compacted)
	}
	if meta.Compacted > 0 && (r.compactedID == 0 || r.revision <= meta.Compacted) {
		// If that revision has no rows, any ID up to the next row's belongs to it.
		r.compactedID = max(r.compactedID, meta.Compacted)
		if meta.Compacted == meta.Revision {
			r.compactedID = meta.LastID
		}
	}
	id, own := int64(1), int64(0)
	lastID = meta.LastID
	if r.rows > 0 && r.firstID == 1 || max(r.revision, meta.Compacted, 1) < meta.Revision ||
		max(r.lastID, 1) < meta.LastID {
		// It must come after all rows: it determines, for plain kine too, where IDs and revisions
		// continue.
		lastID = max(meta.LastID, r.lastID+1)
		id, own = lastID, meta.Revision
	}
	_, err = tx.Exec(ctx,
		`INSERT INTO kine (id, name, created, deleted, create_revision, prev_revision, lease, value, old_value,
		ks_revision, ks_version, ks_create) VALUES ($1, $2, 1, 0, 0, $3, 0, '', NULL, $4, $5, $6)`,
		id, rowname.Compact, r.compactedID, null(meta.Compacted), null(own), null(r.compactedID))
	if err != nil {
		return 0, fmt.Errorf("%s: %w", rowname.Compact, err)
	}
	return lastID, nil
}

// null converts 0 to NULL.
func null(v int64) *int64 {
	if v == 0 {
		return nil
	}
	return &v
}
