// Package pgshared measures what all databases of a server share, and one of them can exhaust: the lock
// tables, the notification queue, and the directories that belong to no database.
package pgshared

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/netio/pgwire"
	"kineshim/internal/netio/rawio"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
)

// Usage is one measurement. Sessions are identified by their process IDs.
type Usage struct {
	// Locks are the entries of the lock table. PostgreSQL may find memory for more than its Size, or
	// for fewer.
	Locks Table
	// PredicateLocks are those of open serializable transactions. Slightly more than Size fit.
	PredicateLocks Table
	// QueueBytes is the size of the notifications that some listener hasn't read yet.
	QueueBytes int64
	// Busy are the sessions that can't read notifications: their client doesn't read, or they are in a
	// transaction that isn't brief. It is empty while the queue is.
	Busy []int
}

// Table is a table in shared memory.
type Table struct {
	// Size is the number of entries that the settings ask for.
	Size      int
	BySession map[int]int
}

// The statements call the functions behind the usual views. Those also read catalogs that all databases
// share, whose locks need entries in the lock table.
const (
	// A predicate lock's target counts once, however many sessions hold it. Committed transactions keep
	// theirs because of someone else's open one, so they are left out.
	//
	// pg_notification_queue_usage also deletes the files that all listeners have read. Its unit is
	// max_notify_queue_pages, which is fixed before PostgreSQL 17.
	usageQuery = `WITH locks AS MATERIALIZED (
		SELECT pid, fastpath, mode = 'SIReadLock' AS predicate, virtualtransaction, virtualxid,
			database, relation, page, tuple
		FROM pg_lock_status() WHERE pid IS NOT NULL
	), targets AS (
		SELECT min(pid) AS pid FROM locks
		WHERE predicate AND virtualtransaction IN (SELECT virtualxid FROM locks)
		GROUP BY database, relation, page, tuple
	), queue AS MATERIALIZED (
		SELECT (pg_notification_queue_usage() * current_setting('block_size')::int *
			coalesce(current_setting('max_notify_queue_pages', true)::int, 1048576))::bigint AS bytes
	)
	SELECT json_build_object(
		'locks', json_build_object(
			'size', current_setting('max_locks_per_transaction')::int * current_setting('max_connections')::bigint,
			'bySession', (SELECT json_object_agg(pid, n) FROM (
				SELECT pid, count(*) AS n FROM locks WHERE NOT fastpath AND NOT predicate GROUP BY pid) l)),
		'predicateLocks', json_build_object(
			'size', current_setting('max_pred_locks_per_transaction')::int * current_setting('max_connections')::bigint,
			'bySession', (SELECT json_object_agg(pid, n) FROM (SELECT pid, count(*) AS n FROM targets GROUP BY pid) p)),
		'queueBytes', bytes,
		'busy', CASE WHEN bytes > 0 THEN (SELECT json_agg(pid) FROM pg_stat_get_activity(NULL)
			WHERE wait_event = 'ClientWrite'
				OR state <> 'idle' AND (xact_start IS NULL OR xact_start < now() - interval '250ms')) END)
	FROM queue`

	// probeQuery takes locks that nobody else uses, until the end of the statement.
	probeQuery = `SELECT count(pg_try_advisory_xact_lock_shared(pg_backend_pid(), n)) FROM generate_series(1, $1::int) n`

	usageName, probeName = "usage", "probe"
)

// Meter keeps a session of its own, because none can start while the lock table is full. It isn't safe
// for concurrent use.
type Meter struct {
	Process *postmaster.Supervisor

	conn *pgconn.PgConn // nil before Connect
}

// Connect opens the session, unless it is alive. One that is opened on a standby survives the promotion.
func (m *Meter) Connect(ctx context.Context) error {
	if m.conn != nil && !m.conn.IsClosed() && rawio.Idle(m.conn.Conn()) {
		return nil
	}
	m.Close()

	conn, err := m.Process.Connect(ctx, "postgres", "on")
	if err != nil {
		return err
	}
	m.conn = conn

	if err := m.prepare(ctx); err != nil {
		m.Close()
		return fmt.Errorf("prepare the measurement: %w", err)
	}
	return nil
}

// prepare also runs the statements, which loads what they need from the catalogs.
func (m *Meter) prepare(ctx context.Context) error {
	for name, sql := range map[string]string{usageName: usageQuery, probeName: probeQuery} {
		if _, err := m.conn.Prepare(ctx, name, sql, nil); err != nil {
			return err
		}
	}

	if _, err := m.Measure(ctx); err != nil {
		return err
	}
	_, err := m.LocksFit(ctx, 1)
	return err
}

// Close closes the session, if there is one.
func (m *Meter) Close() {
	if m.conn != nil {
		pgsession.CloseSession(m.conn)
		m.conn = nil
	}
}

// Measure returns the current usage. Connect must have succeeded.
func (m *Meter) Measure(ctx context.Context) (usage Usage, err error) {
	result := m.conn.ExecPrepared(ctx, usageName, nil, nil, nil).Read()
	if result.Err != nil {
		return Usage{}, result.Err
	}
	_, err = pgsession.ScanJSON(result.Rows, &usage)
	return usage, err
}

// LocksFit reports whether the lock table can take that many more locks, by taking them for a moment.
// Connect must have succeeded.
func (m *Meter) LocksFit(ctx context.Context, count int) (bool, error) {
	err := m.conn.ExecPrepared(ctx, probeName, [][]byte{fmt.Append(nil, count)}, nil, nil).Read().Err
	if pgwire.IsOutOfMemory(err) {
		return false, nil
	}
	return err == nil, err
}
