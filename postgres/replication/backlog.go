package replication

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/walpace"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// flushBacklog is the WAL that the standby may lack before it is worth a look. Unless it is flushed, it isn't sent.
const flushBacklog = walpace.MaxBacklog / 2

// Backlog is the WAL that a streaming standby has yet to store.
type Backlog struct {
	// Bytes includes WAL that isn't flushed here yet, because the next commit must wait for that too.
	Bytes int64
	// Solo means that commits don't wait for the standby.
	Solo bool
	// Writer is the application's session that has been writing for longest; nil if there is none.
	Writer *Writer
}

// Writer is a session with an open transaction that has written.
type Writer struct {
	PID      int
	Database string
	// Command is the first word of its statement. The rest may contain the application's data.
	Command string
}

const backlogQuery = `SELECT json_build_object(
	'Bytes', coalesce(pg_current_wal_lsn() - max(flush_lsn) FILTER (
		WHERE application_name = '` + postgres.StandbyName + `' AND state = 'streaming'), 0),
	'Solo', coalesce(bool_or(application_name = '` + postgres.SoloName + `'), false),
	'Writer', (SELECT json_build_object('PID', pid, 'Database', datname,
			'Command', upper(substring(query FROM '^\s*([A-Za-z]{1,12})')))
		FROM pg_stat_activity WHERE backend_xid IS NOT NULL AND backend_type = 'client backend'
			AND datname NOT IN ('postgres', '` + postgres.Database + `') ORDER BY xact_start LIMIT 1))
	FROM pg_stat_replication`

// laggingQuery returns the replication clients that lack more than flushBacklog. It calls the function behind
// pg_stat_replication, because the view's join with all sessions costs more than the rest of the query.
var laggingQuery = `SELECT pid FROM pg_stat_get_wal_senders()
	WHERE pg_current_wal_lsn() - flush_lsn > ` + strconv.Itoa(flushBacklog)

// wakeWALWriter is an empty transaction with an asynchronous commit, which the WAL writer then flushes.
const wakeWALWriter = `SELECT set_config('synchronous_commit', 'off', true), pg_current_xact_id()
	WHERE pg_current_wal_lsn() - pg_current_wal_flush_lsn() > 0`

// laggingStatement is the name of laggingQuery in a session, and the key that marks it as prepared there.
const laggingStatement = "lagging"

// Backlog measures how far the standby is behind this primary. While no replication client lacks more than
// flushBacklog, it returns the zero Backlog, and is cheap enough to be called many times a second.
// Otherwise it also has the WAL flushed, which a long transaction may leave undone for seconds.
func (pr *Primary) Backlog(ctx context.Context) (b Backlog, err error) {
	err = pr.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		lags, err := anyClientLags(ctx, conn)
		if err != nil || !lags {
			return err
		}

		if err := pgsession.Execute(ctx, conn, wakeWALWriter); err != nil {
			return err
		}
		_, err = pgsession.QueryJSON(ctx, conn, backlogQuery, &b)
		return err
	})
	return b, err
}

// anyClientLags runs laggingQuery, which it prepares once in each session.
func anyClientLags(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	if conn.CustomData()[laggingStatement] == nil {
		if _, err := conn.Prepare(ctx, laggingStatement, laggingQuery, nil); err != nil {
			return false, err
		}
		conn.CustomData()[laggingStatement] = true
	}

	result := conn.ExecPrepared(ctx, laggingStatement, nil, nil, nil).Read()
	return len(result.Rows) > 0, result.Err
}

// CommitBacklog is a walpace.Backlog.
func (pr *Primary) CommitBacklog(ctx context.Context) int64 {
	b, err := pr.Backlog(ctx)
	if err != nil || b.Solo {
		return 0
	}
	return b.Bytes
}

// PaceWAL is walpace.Backlog.Wait for this server.
func (pr *Primary) PaceWAL(ctx context.Context) { walpace.Backlog(pr.CommitBacklog).Wait(ctx) }
