package maintenance

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/kineshim/kinetable/schema"
)

// salvageStatements run one by one, because VACUUM can't be part of a transaction.
var salvageStatements = []string{
	"SET search_path = public",
	// Invalid pages then read as empty, in memory only. The rewrite below makes that permanent.
	"SET zero_damaged_pages = on",
	"REINDEX TABLE kine",
	`DO $$
	DECLARE r record;
	BEGIN
		FOR r IN SELECT ctid FROM kine LOOP
			BEGIN
				PERFORM md5(value), md5(old_value) FROM kine WHERE ctid = r.ctid;
			EXCEPTION WHEN data_corrupted OR internal_error THEN
				BEGIN
					UPDATE kine SET old_value = NULL WHERE ctid = r.ctid AND md5(value) IS NOT NULL;
					IF NOT FOUND THEN
						DELETE FROM kine WHERE ctid = r.ctid;
					END IF;
				EXCEPTION WHEN data_corrupted OR internal_error THEN
					DELETE FROM kine WHERE ctid = r.ctid;
				END;
			END;
		END LOOP;
	END $$`,
	"VACUUM FULL kine, " + schema.LeaseTable + ", " + schema.StateTable,
	"INSERT INTO " + schema.StateTable + " DEFAULT VALUES ON CONFLICT DO NOTHING",
	// Like any update that doesn't renew digest_xid, this makes the table unverified.
	"UPDATE " + schema.StateTable + " SET lineage = 0",
}

// Salvage makes a damaged table loadable, by discarding the pages and rows that can't be read, and the
// digests. Keys may then be missing or have older values. It needs a superuser's session on a primary
// without an engine, and may be repeated.
func Salvage(ctx context.Context, conn *pgconn.PgConn) error {
	for _, sql := range salvageStatements {
		if _, err := conn.Exec(ctx, sql).ReadAll(); err != nil {
			firstLine, _, _ := strings.Cut(sql, "\n")
			return fmt.Errorf("salvage the table: %s: %w", firstLine, err)
		}
	}
	return nil
}

// rebuildIndexesSQL includes the TOAST tables' indexes. It gives up if another session keeps a table locked.
const rebuildIndexesSQL = `SET LOCAL search_path = public; SET LOCAL lock_timeout = '2s';
	REINDEX TABLE kine; REINDEX TABLE ` + schema.LeaseTable + `; REINDEX TABLE ` + schema.StateTable

// RebuildIndexes rebuilds the indexes from the rows. That hides no lost row, because the digests and the scrub
// don't rely on the indexes to know which rows must exist. It needs a superuser's session on a primary.
func RebuildIndexes(ctx context.Context, conn *pgconn.PgConn) error {
	if _, err := conn.Exec(ctx, rebuildIndexesSQL).ReadAll(); err != nil {
		return fmt.Errorf("rebuild the indexes: %w", err)
	}
	return nil
}
