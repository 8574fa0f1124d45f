package maintenance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/timers"
	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/rowname"
)

// VACUUM returns only the empty pages at the end of a file to the file system. So Defragment moves
// rows from the end into free space earlier in the file, in small transactions, and then lets
// VACUUM truncate it. VACUUM FULL is not an option: it needs free space for a copy of all rows,
// blocks reads and writes meanwhile, and leaves that copy behind on both servers if the primary
// dies.
//
// A move changes no row's content, so it may be interrupted anywhere, and no reader notices it.
const (
	// moveRows and MoveBytes limit one move of large rows, and so how long a write waits behind its WAL.
	moveRows, MoveBytes = 500, 2 << 20
	// windowPages is how many pages are emptied in one transaction.
	windowPages = 128
	// Moving rows is worthwhile if the free space is at least MinGainBytes and 1/minGainShare of the
	// file.
	MinGainBytes, minGainShare = 1 << 20, 50
	// shrinkRounds limits the attempts to truncate the file. Concurrent writes can defeat one.
	shrinkRounds = 3
	// shrinkPause lets transactions finish that can still see the old place of a moved row.
	shrinkPause = 100 * time.Millisecond
	// toastThreshold is a little below the row size from which PostgreSQL may move values to the
	// TOAST table, and toastChunk the space that a full chunk takes there.
	toastThreshold, toastChunk = 1900, 2048

	// rowBytes doesn't read values that are stored in the TOAST table.
	rowBytes = `(COALESCE(pg_column_size(name), 0)::bigint + COALESCE(pg_column_size(ks_key), 0)
		+ COALESCE(pg_column_size(value), 0) + COALESCE(pg_column_size(old_value), 0))`
	rowPage = `(ctid::text::point)[0]::bigint`

	// rewriteSQL deletes and inserts, because an UPDATE keeps TOAST values where they are. It must not
	// include the compact row, which a concurrent update by the writer would then miss.
	rewriteSQL = `WITH old AS (DELETE FROM kine WHERE id = ANY ($1::bigint[])
		AND name <> '` + rowname.Compact + `' RETURNING *) INSERT INTO kine SELECT * FROM old`
	// touchSQL writes a new version of each row: on the same page while that has space.
	touchSQL = `UPDATE kine SET lease = lease WHERE id = ANY ($1::bigint[])
		RETURNING id::bigint, ` + rowPage + `, 0::bigint`
	fileSizesSQL = `SELECT pg_relation_size(c.oid), COALESCE(pg_relation_size(t.oid), 0), COALESCE(t.reltuples, 0)::bigint,
		current_setting('block_size')::bigint FROM pg_class c LEFT JOIN pg_class t ON t.oid = c.reltoastrelid
		WHERE c.oid = 'kine'::regclass`
)

// errNoGain rolls back a move that didn't bring rows closer to the start of the file.
var errNoGain = errors.New("no free space ahead")

// Step runs one transaction of Defragment. It must keep the Store's Sweep, Adopt and Replace from
// running meanwhile, because they would miss a row that is being moved. It may pause afterwards.
type Step func(ctx context.Context, transaction func() error) error

// Defragment returns the space of deleted rows to the file system, on the standby too, while the
// table stays in use. It changes conn's settings.
func Defragment(ctx context.Context, conn *pgx.Conn, vacuum Vacuum, step Step, log *slog.Logger) error {
	// Reads by ID or page must not scan the table, whatever the statistics say.
	if _, err := conn.Exec(ctx, "SET enable_seqscan = off"); err != nil {
		return err
	}
	d := defragmenter{conn: conn, paced: vacuum, step: step}
	if err := d.run(ctx); err != nil {
		return err
	}
	if err := vacuum(ctx, "VACUUM kineshim_lease"); err != nil {
		return err
	}
	if err := vacuum(ctx, "ANALYZE kine (id)"); err != nil { // Tidy needs the number of rows
		return err
	}
	return Tidy(ctx, conn, vacuum, MinGainBytes, log)
}

type defragmenter struct {
	conn  *pgx.Conn
	paced Vacuum
	step  Step
	// These are as of the last call of measure.
	heapBytes, toastBytes, toastChunks, pageBytes int64
}

func (d *defragmenter) run(ctx context.Context) error {
	if err := d.vacuum(ctx); err != nil {
		return err
	}
	if err := d.shrinkToast(ctx); err != nil {
		return fmt.Errorf("move large values: %w", err)
	}
	for range shrinkRounds {
		end, err := d.packHeap(ctx)
		if err != nil {
			return fmt.Errorf("move rows: %w", err)
		}
		if !worthMoving(d.heapBytes-end, d.heapBytes) {
			return nil
		}
		if err := d.vacuumMoved(ctx); err != nil {
			return err
		}
	}
	return nil
}

func worthMoving(gain, size int64) bool { return gain >= max(MinGainBytes, size/minGainShare) }

// vacuum overrides the table's vacuum_truncate. It takes the exclusive lock for the truncation only
// while no other session holds or waits for a lock, and otherwise gives up after 5 s. It also makes
// inserts search for free space from the start of the file again.
func (d *defragmenter) vacuum(ctx context.Context) error {
	if err := d.paced(ctx, "VACUUM (TRUNCATE true, INDEX_CLEANUP true) kine"); err != nil {
		return fmt.Errorf("vacuum: %w", err)
	}
	return d.measure(ctx)
}

func (d *defragmenter) vacuumMoved(ctx context.Context) error {
	if !timers.Sleep(ctx, shrinkPause) {
		return ctx.Err()
	}
	return d.vacuum(ctx)
}

func (d *defragmenter) measure(ctx context.Context) error {
	return d.conn.QueryRow(ctx, fileSizesSQL).Scan(&d.heapBytes, &d.toastBytes, &d.toastChunks, &d.pageBytes)
}

// location is a row, its page, and its size if that matters.
type location struct{ ID, Page, Bytes int64 }

// locate runs a query for locations, in the current transaction if there is one.
func (d *defragmenter) locate(ctx context.Context, sql string, args ...any) ([]location, error) {
	rows, _ := d.conn.Query(ctx, sql, args...) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowToStructByPos[location])
}

// commit runs f in a transaction that waits for the standby, which therefore can't fall behind.
func (d *defragmenter) commit(ctx context.Context, f func() error) error {
	return d.step(ctx, func() error { return connpool.Synchronously(ctx, d.conn, func(pgx.Tx) error { return f() }) })
}

// packHeap moves rows from the last page backward until there is no free space ahead of them. It
// returns the approximate size in bytes that the file needs afterwards.
func (d *defragmenter) packHeap(ctx context.Context) (int64, error) {
	const window = `SELECT id::bigint, ` + rowPage + `, 0::bigint FROM kine
		WHERE ctid >= $1::text::tid AND ctid < $2::text::tid`
	for end := d.heapBytes / d.pageBytes; end > 0; end -= windowPages {
		start := max(end-windowPages, 0)
		rows, err := d.locate(ctx, window, fmt.Sprintf("(%d,0)", start), fmt.Sprintf("(%d,0)", end))
		if err == nil && len(rows) > 0 {
			err = errNoGain
			if start > 0 {
				err = d.commit(ctx, func() error { return d.evict(ctx, rows, start) })
			}
		}
		if errors.Is(err, errNoGain) {
			return end * d.pageBytes, nil
		}
		if err != nil {
			return 0, err
		}
	}
	return 0, nil
}

// evict moves the rows to pages before limit, and leaves their TOAST values alone. It updates each
// row until its page is full of versions, which can't be pruned before the transaction ends.
func (d *defragmenter) evict(ctx context.Context, rows []location, limit int64) error {
	pages := make(map[int64]int64, len(rows))
	for _, r := range rows {
		pages[r.ID] = r.Page
	}
	for ids := slices.Collect(maps.Keys(pages)); len(ids) > 0; {
		touched, err := d.locate(ctx, touchSQL, ids)
		if err != nil {
			return err
		}
		ids = ids[:0]
		for _, r := range touched {
			if r.Page == pages[r.ID] {
				ids = append(ids, r.ID)
			} else if r.Page >= limit {
				return errNoGain
			}
		}
	}
	return nil
}

// shrinkToast shrinks the TOAST table. Only a superuser can see where a row's values are in it. So
// it moves all large rows, the newest first, until the file is small enough. Each lands in the first
// free space, and a VACUUM frees the old places before the free space is used up.
func (d *defragmenter) shrinkToast(ctx context.Context) error {
	if d.toastBytes < MinGainBytes {
		return nil
	}
	var needed int64
	err := d.conn.QueryRow(ctx, `SELECT COALESCE(sum(`+rowBytes+`), 0)::bigint FROM kine WHERE `+rowBytes+` > $1`,
		toastThreshold).Scan(&needed)
	if err != nil {
		return err
	}
	// Both overestimate: some large rows are stored whole, and the last chunk of a value is short.
	needed = min(needed+needed/32, d.toastChunks*toastChunk)
	// The rows moved between two vacuums need free space, so that much remains at the end.
	slack := max(min((d.toastBytes-needed)/4, needed/8), MinGainBytes/2)
	m := toastMove{below: math.MaxInt64, perVacuum: slack}
	for !m.done && d.toastBytes-needed > slack && worthMoving(d.toastBytes-needed, d.toastBytes) {
		if err := d.moveLargeRows(ctx, &m); err != nil {
			return err
		}
		if err := d.vacuumMoved(ctx); err != nil {
			return err
		}
	}
	return nil
}

// toastMove is the progress of shrinkToast.
type toastMove struct {
	// below is the lowest ID moved so far, and perVacuum how many bytes are moved between vacuums.
	below, perVacuum int64
	// done: no rows are left, or the TOAST table has no usable free space.
	done bool
}

// moveLargeRows moves rows until the next vacuum is due.
func (d *defragmenter) moveLargeRows(ctx context.Context, m *toastMove) error {
	const large = `SELECT id::bigint, 0::bigint, ` + rowBytes + ` FROM kine
		WHERE id < $1::bigint AND ` + rowBytes + ` > $2::bigint ORDER BY id DESC LIMIT $3::bigint`
	heapBytes, toastBytes := d.heapBytes, d.toastBytes
	for moved := int64(0); moved < m.perVacuum && !m.done; {
		rows, err := d.locate(ctx, large, m.below, toastThreshold, moveRows)
		if m.done = len(rows) == 0; err != nil || m.done {
			return err
		}
		var ids []int64
		for limit := min(moved+MoveBytes, m.perVacuum); len(rows) > 0 && moved < limit; rows = rows[1:] {
			ids, moved, m.below = append(ids, rows[0].ID), moved+rows[0].Bytes, rows[0].ID
		}
		err = d.commit(ctx, func() error {
			_, err := d.conn.Exec(ctx, rewriteSQL, ids)
			if err == nil {
				err = d.measure(ctx)
			}
			if err == nil && d.toastBytes > toastBytes {
				return errNoGain
			}
			return err
		})
		if m.done = errors.Is(err, errNoGain); err != nil && !m.done {
			return err
		}
		if d.heapBytes > heapBytes+MoveBytes { // the next vacuum frees as much as was moved
			m.perVacuum = moved
		}
	}
	return nil
}
