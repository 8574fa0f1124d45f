package pgsession

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/netio/pgwire"
)

// maxConflicts limits the attempts of work that recovery conflicts keep interrupting.
const maxConflicts = 5

// RetryConflict reports whether work on conn should be repeated because a recovery conflict may have
// caused err in this attempt, counted from 1. Call it before closing conn, which may be nil.
//
// A standby whose replay is behind by max_standby_streaming_delay cancels a conflicting query at once,
// even one that reads no table. If the signal arrives as the query ends, it terminates the session
// instead, and the next query may see only a failed write.
func RetryConflict(ctx context.Context, conn *pgconn.PgConn, err error, attempt int) bool {
	if err == nil || conn == nil || ctx.Err() != nil || attempt >= maxConflicts {
		return false
	}
	lostOnStandby := conn.IsClosed() && conn.ParameterStatus("in_hot_standby") == "on"
	return lostOnStandby || pgwire.IsRecoveryConflict(err)
}
