package maintenance

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	// IndexFloor is the size in bytes below which the primary key's index is left alone.
	IndexFloor = 16 << 20
	// indexRowBytes is the size of an entry in a new bigint index at the default fill factor of 90%.
	indexRowBytes = 24
	// indexSlack is how many times its ideal size the index may reach.
	indexSlack = 3
)

// In PostgreSQL 14.0 to 14.3, an index built by REINDEX CONCURRENTLY may lack rows (release notes
// of 14.4).
const firstUnsafe, firstSafe = 140000, 140004

// keyIndexSQL returns one row: kine's index on id alone, its size, and the number of rows in the
// table, -1 if PostgreSQL hasn't counted them.
const keyIndexSQL = `SELECT n.nspname, c.relname, pg_relation_size(c.oid), t.reltuples::bigint,
	current_setting('server_version_num')::int
	FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_class t ON t.oid = i.indrelid
		JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE i.indrelid = to_regclass('kine') AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1
		AND i.indkey[0] = (SELECT attnum FROM pg_attribute WHERE attrelid = i.indrelid AND attname = 'id'
			AND NOT attisdropped)
	ORDER BY NOT i.indisprimary LIMIT 1`

// leftoverSQL returns the indexes that interrupted runs of REINDEX CONCURRENTLY have left.
// PostgreSQL maintains them but never uses them.
const leftoverSQL = `SELECT n.nspname, c.relname FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
	JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE i.indrelid = to_regclass('kine') AND NOT i.indisvalid AND c.relname ~ '_cc(new|old)[0-9]*$'`

// Tidy rebuilds the index of the primary key, while the table stays in use, if it has at least floor
// bytes and several times what its rows need. VACUUM doesn't merge pages, so a page stays as long as
// it has one long-lived row. Tidy also removes what an interrupted rebuild has left.
func Tidy(ctx context.Context, conn *pgx.Conn, vacuum Vacuum, floor int64, log *slog.Logger) error {
	rows, _ := conn.Query(ctx, leftoverSQL) // CollectRows returns the error
	leftovers, err := pgx.CollectRows(rows, func(r pgx.CollectableRow) (pgx.Identifier, error) {
		name := make(pgx.Identifier, 2)
		return name, r.Scan(&name[0], &name[1])
	})
	if err != nil {
		return err
	}
	for _, l := range leftovers {
		if _, err := conn.Exec(ctx, "DROP INDEX CONCURRENTLY IF EXISTS "+l.Sanitize()); err != nil {
			return fmt.Errorf("drop %s, left by an interrupted rebuild: %w", l.Sanitize(), err)
		}
		log.Info("removed an index left by an interrupted rebuild", "index", l.Sanitize())
	}
	name := make(pgx.Identifier, 2)
	var size, count int64
	var version int
	if err := conn.QueryRow(ctx, keyIndexSQL).Scan(&name[0], &name[1], &size, &count, &version); err != nil {
		return fmt.Errorf("find the index: %w", err)
	}
	if size < floor || count < 0 || size < indexSlack*indexRowBytes*count ||
		version >= firstUnsafe && version < firstSafe {
		return nil
	}

	// The rebuild would set the hint bits of all new rows at full speed, which logs their pages.
	if err := vacuum(ctx, "VACUUM (PROCESS_TOAST false) kine"); err != nil {
		return fmt.Errorf("vacuum: %w", err)
	}

	began := time.Now()
	if _, err := conn.Exec(ctx, "REINDEX INDEX CONCURRENTLY "+name.Sanitize()); err != nil {
		return fmt.Errorf("rebuild %s: %w", name.Sanitize(), err)
	}
	var now int64
	if err := conn.QueryRow(ctx, keyIndexSQL).Scan(nil, nil, &now, nil, nil); err != nil {
		return fmt.Errorf("find the index: %w", err)
	}
	log.Info("rebuilt the primary key's index", "bytes", now, "before", size,
		"took", time.Since(began).Round(time.Millisecond))
	return nil
}
