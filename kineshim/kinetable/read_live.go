package kinetable

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/rowname"
	"kineshim/kineshim/kinetable/schema"
)

// LiveRow is the newest row of a key that exists. Its CreateRevision and Version are always set.
type LiveRow struct {
	LoadedRow
	Bytes int64 // the length of the stored value
}

const (
	liveSQL = `COPY (SELECT ` + rowColumns + `, CASE WHEN name = '` + rowname.CompactAPI + `' THEN value END,
		octet_length(value)::bigint FROM kine ORDER BY id) TO STDOUT (FORMAT binary)`
	// liveStateSQL reads access as JSON, since the column may be missing. If kine has used the table
	// last, row IDs are the revisions that clients know; see adoptKineRevisions.
	liveStateSQL = `SELECT lease_clock_ms, decode(substr(to_jsonb(s)->>'access', 3), 'hex'),
		CASE WHEN to_regclass('` + schema.KineUniqueIndex + `') IS NOT NULL OR (SELECT ks_revision IS NULL FROM kine
			WHERE name <> '` + rowname.Compact + `' ORDER BY id DESC LIMIT 1)
		THEN (SELECT coalesce(max(id), 0) FROM kine) ELSE identity_upto END FROM ` + schema.StateTable + ` s`
)

var errPartialCopy = errors.New("kineshim wrote the table kine, but " + schema.StateTable + " or " + schema.LeaseTable +
	" is missing or empty, and with it leases and users: dump and restore the whole schema public")

// ReadLive returns the keys that an engine would serve from a table that kineshim has used, such as
// a restored dump, in any order. Unlike Open, it changes nothing. conn must be in a transaction
// with repeatable reads.
func ReadLive(ctx context.Context, conn *pgx.Conn) ([]LiveRow, Meta, error) {
	var meta Meta
	var clockMS int64
	keys := liveKeys{}
	l := loader{each: keys.apply}
	var complete bool
	err := conn.QueryRow(ctx, "SELECT to_regclass($1) IS NOT NULL AND to_regclass($2) IS NOT NULL "+
		"FROM set_config('bytea_output', 'hex', true)", schema.StateTable, schema.LeaseTable).Scan(&complete)
	if err == nil && complete {
		err = conn.QueryRow(ctx, liveStateSQL).Scan(&clockMS, &meta.Access, &l.identityUpto)
	}
	switch {
	case errors.Is(err, pgx.ErrNoRows), err == nil && !complete:
		return nil, meta, errPartialCopy
	case err != nil:
		return nil, meta, fmt.Errorf("read %s: %w", schema.StateTable, err)
	}
	meta.LeaseClock = milliseconds(clockMS)
	// kine may have left no compact row, or several, of which the greatest revision counts.
	compact := &compactRow{}
	err = copyRows(ctx, conn, liveSQL, rowColumnCount+2, func(f [][]byte) error {
		err := l.row(f)
		if l.compact != nil && l.compact.compacted >= compact.compacted {
			compact = l.compact
		}
		l.compact = nil
		return err
	})
	if l.compact = compact; err == nil {
		err = l.finish(&meta)
	}
	if err != nil {
		return nil, meta, fmt.Errorf("read the table kine: %w", err)
	}
	meta.Leases, err = loadLeases(ctx, conn)
	return slices.Collect(maps.Values(keys)), meta, err
}

// liveKeys replays rows in the order of their IDs.
type liveKeys map[string]LiveRow

// apply completes what kine doesn't store by the same rules as the native engine's loader.
func (keys liveKeys) apply(r LoadedRow, columns [][]byte) error {
	if r.Deleted {
		delete(keys, r.Key)
		return nil
	}
	before, live := keys[r.Key]
	switch {
	case r.Created, !live && r.CreateID == 0:
		r.CreateRevision, r.Version = r.Revision, 1
	case live:
		r.CreateRevision = before.CreateRevision
	}
	if r.Version == 0 {
		r.Version = max(before.Version, 1) + 1
	}
	keys[r.Key] = LiveRow{LoadedRow: r, Bytes: bigint(columns[rowColumnCount+1])}
	return nil
}
