package pgwire

import (
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
)

// OutOfMemory is the SQLSTATE for a lack of any kind of memory. The usual cause is a full lock table,
// which all databases share. No session can then start or write.
const OutOfMemory = "53200"

// IsOutOfMemory reports whether err has that SQLSTATE.
func IsOutOfMemory(err error) bool {
	refused, ok := errors.AsType[*pgconn.PgError](err)
	return ok && refused.Code == OutOfMemory
}
