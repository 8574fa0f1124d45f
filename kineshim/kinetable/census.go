package kinetable

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/rowname"
)

const (
	// censusRows is how many rows one statement reads. Setting their hint bits writes up to 4 MB of WAL.
	censusRows = 1000

	// In the next two statements, KEY_COLUMN is ks_key, or NULL in a table that only kine has used.
	censusStateSQL = `SELECT pg_relation_filenode('kine')::bigint, pg_total_relation_size('kine'),
		coalesce(prev_revision, 0)::bigint, KEY_COLUMN FROM kine WHERE name = '` + rowname.Compact + `'`
	// censusRowsSQL cuts keys behind the longest group, resource and namespace. In a row that creates a key,
	// kine's prev_revision may be any row.
	censusRowsSQL = `SELECT id::bigint, CASE WHEN created = 0 THEN coalesce(prev_revision, 0) ELSE 0 END::bigint,
		left(name, 512), substring(KEY_COLUMN FOR 512), coalesce(octet_length(KEY_COLUMN), octet_length(name)),
		coalesce(octet_length(value), 0), coalesce(octet_length(old_value), 0), deleted <> 0
		FROM kine WHERE id < $1::bigint AND ` + rowname.IsClients + ` ORDER BY id DESC LIMIT $2::bigint`
	hasKeyColumnSQL = `SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'kine'::regclass AND attname = 'ks_key')`
)

// CensusRow is a row without its values.
type CensusRow struct {
	// Replaces is the row that this one has updated or deleted; 0: none.
	ID, Replaces int64
	// Key is only the beginning of a long one.
	Key string
	// Bytes is the length of the whole key and the value, and OldBytes that of the copy of the replaced value.
	Bytes, OldBytes int64
	// Recent means that the row is newer than the compacted revision.
	Deleted, Recent bool
}

// Census has what TakeCensus returns besides the rows.
type Census struct {
	DiskBytes int64
	// Compacted means that there has been a compaction.
	Compacted bool
	// Sample is the value of the oldest recent row that has a value, and a key with the given prefix.
	Sample []byte
}

// TakeCensus calls each with pieces of the table, from the newest row to the oldest. It works with either
// engine, on a primary or a standby. It holds no snapshot between pieces, so each may take its time, and rows
// that are compacted meanwhile may be missing. It sorts nothing, so PostgreSQL needs no temporary file.
func TakeCensus(ctx context.Context, dsn, samplePrefix string, each func([]CensusRow) error) (Census, error) {
	config, err := sessionConfig(dsn)
	if err != nil {
		return Census{}, err
	}
	config.RuntimeParams["application_name"] = readerName

	// OpenReader prepares statements that need our columns.
	never := func() error { return nil }
	c := censusTaker{Reader: &Reader{pool: connpool.New(config, 1, never, connpool.AnyServer, readSettings, nil)}}
	defer c.Close()

	began, err := c.readState(ctx)
	if err != nil {
		return Census{}, err
	}

	var sampleID int64
	for before := int64(math.MaxInt64); ; {
		rows, err := c.readPiece(ctx, before, began.compactedID)
		if err != nil {
			return Census{}, err
		}
		if len(rows) == 0 {
			break
		}

		for _, row := range rows {
			if row.Recent && !row.Deleted && strings.HasPrefix(row.Key, samplePrefix) {
				sampleID = row.ID
			}
		}
		before = rows[len(rows)-1].ID
		if err := each(rows); err != nil {
			return Census{}, err
		}
	}
	return c.finish(ctx, began, sampleID)
}

type censusTaker struct {
	*Reader
	// keyColumn replaces KEY_COLUMN.
	keyColumn string
}

func (c *censusTaker) complete(sql string) string {
	return strings.ReplaceAll(sql, "KEY_COLUMN", c.keyColumn)
}

type censusState struct{ file, diskBytes, compactedID int64 }

func (c *censusTaker) readState(ctx context.Context) (s censusState, err error) {
	var compact compactRow
	var target []byte
	err = c.retrying(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		var hasKeyColumn bool
		if err := conn.QueryRow(ctx, hasKeyColumnSQL).Scan(&hasKeyColumn); err != nil {
			return err
		}
		c.keyColumn = "NULL::bytea"
		if hasKeyColumn {
			c.keyColumn = "ks_key"
		}

		return conn.QueryRow(ctx, c.complete(censusStateSQL)).
			Scan(&s.file, &s.diskBytes, &compact.compacted, &target)
	})
	if err != nil {
		return s, fmt.Errorf("read the compacted revision: %w", err)
	}

	compact.aim(target)
	s.compactedID = compact.compacted
	return s, nil
}

func (c *censusTaker) readPiece(ctx context.Context, before, compactedID int64) (piece []CensusRow, err error) {
	err = c.retrying(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, c.complete(censusRowsSQL), before, censusRows)
		if err != nil {
			return err
		}

		var r CensusRow
		var name, escaped []byte
		var keyBytes, valueBytes int64
		piece = make([]CensusRow, 0, censusRows)
		fields := []any{&r.ID, &r.Replaces, &name, &escaped, &keyBytes, &valueBytes, &r.OldBytes, &r.Deleted}
		_, err = pgx.ForEachRow(rows, fields, func() error {
			r.Key, r.Bytes, r.Recent = rowname.KeyOf(name, escaped), keyBytes+valueBytes, r.ID > compactedID
			piece = append(piece, r)
			return nil
		})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the sizes of rows: %w", err)
	}
	return piece, nil
}

func (c *censusTaker) finish(ctx context.Context, began censusState, sampleID int64) (Census, error) {
	census := Census{DiskBytes: began.diskBytes, Compacted: began.compactedID > 0}
	err := c.retrying(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, `SELECT (SELECT value FROM kine WHERE id = $1::bigint)`, sampleID).Scan(&census.Sample)
	})
	if err != nil {
		return Census{}, fmt.Errorf("read a value: %w", err)
	}

	now, err := c.readState(ctx)
	if err != nil {
		return Census{}, err
	}
	if now.file != began.file {
		return Census{}, errors.New("the table was replaced while it was being read")
	}
	return census, nil
}
