package pgsession

import (
	"context"
	"fmt"
	"time"

	"kineshim/internal/timers"
)

// yieldPoll is well below PostgreSQL's deadlock_timeout of a second, after which it would abort the
// waiting session if the two are in a deadlock.
const yieldPoll = 100 * time.Millisecond

// ownSessions selects the superuser's sessions with an application_name. An application can choose
// any name, and terminating its session could make a commit visible before it is replicated.
const ownSessions = `FROM pg_stat_activity
	WHERE application_name = '%s' AND usename = current_user AND pid <> pg_backend_pid()`

// TerminateIfBlocking returns a query that terminates those of our read-only sessions with that name
// for which another session waits. Its result is a JSON boolean: whether there were any.
func TerminateIfBlocking(applicationName string) string {
	return fmt.Sprintf(`SELECT to_json(count(pg_terminate_backend(pid)) > 0) `+ownSessions+`
		AND pid IN (SELECT unnest(pg_blocking_pids(pid)) FROM pg_stat_activity WHERE wait_event_type = 'Lock')`,
		applicationName)
}

// TerminateIfDeadlocked is like TerminateIfBlocking, for a session that indirectly waits for itself.
func TerminateIfDeadlocked(applicationName string) string {
	return fmt.Sprintf(`WITH RECURSIVE waiting AS (SELECT pid `+ownSessions+` AND wait_event_type = 'Lock'),
		awaited(pid) AS (SELECT unnest(pg_blocking_pids(pid)) FROM waiting
			UNION SELECT unnest(pg_blocking_pids(pid)) FROM awaited)
		SELECT to_json(count(pg_terminate_backend(pid)) > 0) FROM waiting WHERE pid IN (TABLE awaited)`,
		applicationName)
}

// WatchLocks runs work, and meanwhile calls check often enough to resolve a deadlock before PostgreSQL
// does. A call that has begun is completed before WatchLocks returns.
func WatchLocks(check func(), work func() error) error {
	working, finish := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for timers.Sleep(working, yieldPoll) {
			check()
		}
	}()

	err := work()
	finish()
	<-stopped
	return err
}
