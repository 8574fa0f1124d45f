package e2e

import (
	"context"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/wait"
)

func TestStandby_KeepsSessionsForTakeover(t *testing.T) {
	r := armed(t)
	ctx, cancel := context.WithTimeout(t.Context(), failoverWithin)
	defer cancel()
	standby := cluster.Other(r.primary(t))
	var conn *pgx.Conn
	// A password change from an earlier test may still be in progress.
	r.eventually(t, "log in at the standby", func(ctx context.Context) (err error) {
		conn, err = r.superuser(ctx, standby)
		return err
	})
	defer conn.Close(ctx)
	engines := func(condition string) (pids []int32) {
		const query = "SELECT array_agg(pid) FROM pg_stat_activity WHERE application_name = 'kineshim_engine' AND "
		must(t, conn.QueryRow(ctx, query+condition).Scan(&pids))
		return pids
	}
	// The session that will write is the one that has read the catalog.
	awaitWriter := func(other int32) (writer int32) {
		must(t, wait.Until(ctx, "a session for the takeover", func() string {
			pids := engines("state = 'idle' AND query LIKE 'PREPARE kineshim_activity%'")
			if len(pids) != 1 || pids[0] == other {
				return "there is none"
			}
			writer = pids[0]
			return ""
		}))
		return writer
	}
	first := awaitWriter(0)
	_, err := conn.Exec(ctx, "SELECT pg_terminate_backend($1)", first)
	must(t, err)
	second := awaitWriter(first)
	must(t, wait.Until(ctx, "the end of the preparation", func() string {
		if len(engines("state = 'idle' AND state_change < now() - interval '1 second'")) != 2 {
			return "the sessions for writes and for reads are not both at rest"
		}
		return ""
	}))
	must(t, r.Switchover(ctx, standby))
	writers := engines("pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory')")
	if !slices.Contains(writers, second) {
		t.Errorf("the table's lock is held by %v, not by the prepared session %d", writers, second)
	}
}
