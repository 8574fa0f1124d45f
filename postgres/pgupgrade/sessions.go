package pgupgrade

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
)

// The primary limits a Successor's sessions itself, because the standby may freeze or vanish while
// they hold locks, and may run another version.

// blockLimit is how long a Successor's session may make a write wait. Compare holds its lock for less.
const blockLimit = 2 * time.Second

// terminateQuery terminates the Successor's sessions that meet a condition, and counts them.
const terminateQuery = `SELECT to_json(count(pg_terminate_backend(pid))) FROM pg_stat_activity
	WHERE application_name = '` + mark + `' AND pid <> pg_backend_pid() AND `

// TerminateBlockers terminates a Successor's sessions that have blocked a write, or anything in our own
// databases, for too long, and returns their number. The primary's node calls it periodically during a
// copy. An application's schema change has to wait, or else it could abort every attempt to upgrade.
func TerminateBlockers(ctx context.Context, connect Connect) (int, error) {
	return terminate(ctx, connect, fmt.Sprintf(`pid IN (SELECT unnest(pg_blocking_pids(l.pid))
		FROM pg_locks l JOIN pg_stat_activity waiter USING (pid)
		WHERE NOT l.granted AND l.waitstart < clock_timestamp() - interval '%d ms' AND waiter.application_name <> '%s'
			AND (l.mode = 'RowExclusiveLock' OR waiter.datname IN ('postgres', '%s')))`,
		blockLimit.Milliseconds(), mark, postgres.Database))
}

// TerminateSessions terminates all of a Successor's sessions, and returns their number. The
// primary's node calls it when the standby no longer reports a copy.
func TerminateSessions(ctx context.Context, connect Connect) (int, error) {
	return terminate(ctx, connect, "true")
}

func terminate(ctx context.Context, connect Connect, condition string) (n int, err error) {
	err = in(ctx, connect, "postgres", func(conn *pgconn.PgConn) error {
		return query(ctx, conn, terminateQuery+condition, &n)
	})
	if err != nil {
		return 0, fmt.Errorf("terminate the upgrade's sessions: %w", err)
	}
	return n, nil
}
