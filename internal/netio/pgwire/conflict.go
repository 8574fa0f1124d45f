package pgwire

import (
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
)

// IsRecoveryConflict reports whether err has a SQLSTATE with which a standby cancels a statement that
// blocks replay: serialization_failure, or deadlock_detected if the statement waits for a lock while
// replay waits for a buffer that it has pinned. The statement was rolled back and can run again.
func IsRecoveryConflict(err error) bool {
	var refused *pgconn.PgError
	return errors.As(err, &refused) && (refused.Code == "40001" || refused.Code == "40P01")
}
