// Package activity finds out who else uses kine's database: other sessions, their locks, and a kine
// that is still running.
package activity

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/kineshim/kinetable/schema"
)

// Snapshot holds the result of SQL: the state of this session, and who else uses the
// database. Unlike the catalog, it can't be read before the takeover.
type Snapshot struct {
	Locked, InRecovery bool
	Session            int // of schema.OwnSession
	SynchronousCommit  string
	// KineMayWrite: kine's unique index exists. Without it, the guard refuses kine's inserts.
	KineMayWrite    bool
	Writers, Others []Backend
}

// IsWriter selects, in pg_locks, the table locks of writers and of sessions that block writers.
// Autovacuum's usual lock isn't among them.
const IsWriter = "mode NOT IN ('AccessShareLock', 'RowShareLock', 'ShareUpdateExclusiveLock')"

// Backend is another session.
type Backend struct {
	PID         int // 0 for a prepared transaction
	Application string
	User, State string
	Mode        string // of the lock in question
	Transaction string // virtual transaction ID
}

func (b Backend) String() string {
	if b.PID == 0 {
		return "a prepared transaction"
	}
	if b.State == "" { // PostgreSQL hides it from other roles
		b.State = "state hidden"
	}
	return fmt.Sprintf("pid %d (application_name %q, user %q, %s)", b.PID, b.Application, b.User, b.State)
}

// SQL returns one row with a Snapshot as JSON. PostgreSQL hides the kind of other roles'
// sessions; autovacuum's have no user.
var SQL = fmt.Sprintf(`
SELECT json_build_object(
	'inrecovery', pg_is_in_recovery(),
	'session', coalesce(nullif(current_setting('%[1]s', true), '')::int, 0),
	'locked', EXISTS (SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND %[2]s
		AND mode = 'ExclusiveLock' AND granted),
	'synchronouscommit', current_setting('synchronous_commit'),
	'kinemaywrite', to_regclass('%[4]s') IS NOT NULL,
	'writers', (SELECT json_agg(json_build_object('pid', coalesce(l.pid, 0),
			'application', coalesce(a.application_name, ''), 'user', coalesce(a.usename, ''),
			'state', coalesce(a.state, ''), 'mode', l.mode, 'transaction', l.virtualtransaction))
		FROM pg_locks l LEFT JOIN pg_stat_activity a USING (pid)
		WHERE l.locktype = 'relation' AND l.relation = to_regclass('kine') AND l.granted
			AND l.pid IS DISTINCT FROM pg_backend_pid()
			AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
			AND %[3]s AND (a.usesysid IS NOT NULL OR l.pid IS NULL)),
	'others', (SELECT json_agg(json_build_object('pid', pid, 'application', application_name,
			'user', coalesce(usename, ''), 'state', coalesce(state, '')))
		FROM pg_stat_activity WHERE datname = current_database()
			AND coalesce(backend_type, 'client backend') = 'client backend'
			AND usesysid IS NOT NULL AND pid <> pg_backend_pid() AND application_name NOT LIKE 'kineshim%%'))`,
	schema.SessionSetting, schema.IsEngineLock, IsWriter, schema.KineUniqueIndex)

// Describe lists sessions for an operator.
func Describe(sessions []Backend) string {
	var names []string
	for _, b := range sessions {
		names = append(names, b.String())
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) == 0 {
		return "a session that has just ended"
	}
	return strings.Join(names, ", ")
}
