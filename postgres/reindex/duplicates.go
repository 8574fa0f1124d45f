package reindex

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// duplicatesRemedy is for an application's table. A stale page brings back old versions of its rows,
// and the index still has entries for them, so no scrub finds it.
const duplicatesRemedy = "restore that database from a backup, or delete the outdated rows: its table has several " +
	"rows with the same unique key (docs/recover/emergency.md#a-table-has-duplicate-keys)"

func duplicateKeysError(cause error) error {
	return damage.Unverifiable{Cause: fmt.Errorf("%w: %w", postgres.ErrDuplicateKeys, cause), Remedy: duplicatesRemedy}
}

// duplicate is a table with duplicate keys. It is stored in pgsession.DuplicatesNote.
type duplicate struct {
	// Database and Table are OIDs, so a restore of the database ends the finding.
	Database string `json:"database"`
	Table    uint32 `json:"table"`
	// Where names the database and the index.
	Where string `json:"where"`
}

// keepDuplicates stores what a rebuild has shown about duplicate keys, and returns its result. Only a
// success removes a finding, and any other failure repeats it.
func (r *Reindexer) keepDuplicates(ctx context.Context, stored, found []duplicate, result error) error {
	var all []duplicate
	if result != nil {
		all = slices.Clone(stored)
	}
	for _, d := range found {
		sameTable := func(other duplicate) bool { return other.Database == d.Database && other.Table == d.Table }
		if !slices.ContainsFunc(all, sameTable) {
			all = append(all, d)
		}
	}

	if len(all) > 0 && !errors.Is(result, postgres.ErrDuplicateKeys) {
		result = errors.Join(duplicateKeysError(errors.New(all[0].Where)), result)
	}
	if slices.Equal(all, stored) {
		return result
	}

	b := &builder{Reindexer: r, database: "postgres"}
	waitForVacuum := map[string]string{"lock_timeout": longLockWait}
	err := b.session(ctx, waitForVacuum, func(ctx context.Context, conn *pgconn.PgConn) error {
		return pgsession.DuplicatesNote.Write(ctx, conn, all)
	})
	if err != nil {
		return errors.Join(result, fmt.Errorf("record the duplicate keys: %w", err))
	}
	return result
}
