package pgupgrade

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// The primary limits a Successor's sessions itself, because the standby may freeze or vanish while
// they hold locks, and may run another version.

// blockLimit is how long a Successor's session may make another session wait. Compare holds its
// lock for less. pg_dump holds its locks for the whole copy, and all writers would queue up behind
// a statement that needs exclusive use of a table.
const blockLimit = 2 * time.Second

// terminateQuery terminates the Successor's sessions that meet a condition, and counts them.
const terminateQuery = `SELECT to_json(count(pg_terminate_backend(pid))) FROM pg_stat_activity
	WHERE application_name = '` + mark + `' AND pid <> pg_backend_pid() AND `

// TerminateBlockers terminates a Successor's sessions for whose locks another session has waited
// too long, and returns their number. The primary's node calls it periodically during a copy.
func TerminateBlockers(ctx context.Context, connect Connect) (int, error) {
	return terminate(ctx, connect, fmt.Sprintf(`pid IN (SELECT unnest(pg_blocking_pids(l.pid))
		FROM pg_locks l JOIN pg_stat_activity waiter USING (pid)
		WHERE NOT l.granted AND l.waitstart < clock_timestamp() - interval '%d ms' AND waiter.application_name <> '%s')`,
		blockLimit.Milliseconds(), mark))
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
