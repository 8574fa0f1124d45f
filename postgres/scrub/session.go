package scrub

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
	"kineshim/internal/netio/pgwire"
	"kineshim/internal/timers"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

const (
	applicationName = "kineshim_scrub"
	// statementTimeout limits a statement if the server is frozen, or ignores its own timeout. Most take milliseconds.
	statementTimeout = time.Minute
	// terminateTimeout is how long a backend may then take to exit.
	terminateTimeout = 10 * time.Second
	// maxAttempts and retryPause limit the wait for a locked table to some 10 seconds.
	maxAttempts, retryPause = 30, 250 * time.Millisecond
)

// settings override those of the operator, the database and the role.
var settings = map[string]string{
	"application_name":              applicationName,
	"default_transaction_read_only": "on",
	"lock_timeout":                  "100ms",
	"statement_timeout":             "30s",
	"lc_messages":                   "C", // classify matches some messages
}

// catalogSettings keep a session from using the catalogs' indexes, which may point to lost pages.
var catalogSettings = map[string]string{"ignore_system_indexes": "on"}

// lookupSettings have a range of ctids read from the heap, and keys through a bitmap scan. Unlike
// other index scans, that never marks an entry as dead.
var lookupSettings = map[string]string{
	"enable_seqscan":       "off",
	"enable_indexscan":     "off",
	"enable_indexonlyscan": "off",
	"enable_mergejoin":     "off",
	"enable_bitmapscan":    "on",
	"enable_tidscan":       "on",
}

// session runs short statements as the superuser, each in its own transaction. It connects when
// needed, since a recovery conflict may close the connection.
type session struct {
	run    *run
	db     database
	params map[string]string
	conn   *pgconn.PgConn
}

// session returns a session that isn't connected yet. more adds to the common settings.
func (r *run) session(db database, more map[string]string) *session {
	params := pgsession.GuardedSettings(r.server.Major, settings)
	maps.Copy(params, more)
	return &session{run: r, db: db, params: params}
}

func (s *session) connect(ctx context.Context) (*pgconn.PgConn, error) {
	return s.run.dialer.ConnectAs(ctx, false, postgres.Superuser, s.db.Name, s.params)
}

func (s *session) close() {
	if s.conn != nil {
		pgsession.CloseSession(s.conn)
		s.conn = nil
	}
}

// expect reads a boolean, which is false only if the data is damaged in the way described.
func (s *session) expect(ctx context.Context, sql, otherwise string) error {
	return damage.Confirm(ctx, damage.Files, func() error {
		var ok bool
		if err := s.query(ctx, "SELECT to_json("+sql+")", &ok); err != nil || ok {
			return err
		}
		return damage.Mismatch("%s", otherwise)
	})
}

// interruptions are the SQLSTATEs of a lock timeout and of a terminated session.
var interruptions = []string{"55P03", "57P01"}

// errDisconnected marks a statement that has lost its connection. If a recovery conflict terminates a
// session between two statements, the next write fails, and the SQLSTATE is never read.
var errDisconnected = errors.New("connection lost")

// isConflict reports whether a statement lost to another process.
func isConflict(err error) bool {
	return pgwire.IsRecoveryConflict(err) ||
		errors.Is(err, errDisconnected) ||
		slices.Contains(interruptions, pgsession.SQLState(err))
}

// query decodes a statement's JSON result, and then pauses. It retries after conflicts.
func (s *session) query(ctx context.Context, sql string, out any) error {
	for attempt := 1; ; attempt++ {
		err := s.attempt(ctx, sql, out)
		if err == nil {
			return s.run.rest(ctx)
		}

		retry := isConflict(err) && attempt < maxAttempts
		if !retry || !timers.Sleep(ctx, retryPause) {
			return s.db.classify(err)
		}
	}
}

// attempt runs a statement once. scrub is the whole scrub's context.
func (s *session) attempt(scrub context.Context, sql string, out any) (err error) {
	ctx, cancel := context.WithTimeout(scrub, statementTimeout)
	defer cancel()

	if s.conn == nil || s.conn.IsClosed() {
		if s.conn, err = s.connect(ctx); err != nil {
			return err
		}
	}

	pid := s.conn.PID()
	_, err = pgsession.QueryJSONOnce(ctx, s.conn, sql, out)
	if err == nil {
		return nil
	}

	timedOut := ctx.Err() != nil && scrub.Err() == nil
	if timedOut && s.db.own() && s.run.isStuck(scrub, pid) {
		return damage.Finding{Scope: damage.Files, What: "a read never ends, and PostgreSQL can't terminate it"}
	}

	// A statement that crashes its backend isn't repeated: with restart_after_crash off, the scrub ends.
	disconnected := ctx.Err() == nil && s.conn.IsClosed() && pgsession.SQLState(err) == ""
	if disconnected {
		return fmt.Errorf("%w: %w", errDisconnected, err)
	}
	return err
}

// isStuck reports whether a backend that has outlived its statement_timeout also ignores its
// termination, without waiting for the disk. A stale page can make an index's links circular. The
// backend then holds a page's lock forever, which also stops replay.
func (r *run) isStuck(ctx context.Context, pid uint32) (stuck bool) {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()

	conn, err := r.control.connect(ctx)
	if err != nil {
		return false
	}
	defer pgsession.CloseSession(conn)

	backend := fmt.Sprintf("FROM pg_stat_activity WHERE pid = %d AND state = 'active'", pid)
	err = pgsession.Execute(ctx, conn,
		fmt.Sprintf("SELECT pg_terminate_backend(pid, %d) %s", terminateTimeout.Milliseconds(), backend))
	if err != nil {
		return false
	}

	_, err = pgsession.QueryJSON(ctx, conn,
		"SELECT to_json(coalesce(wait_event_type, 'LWLock') = 'LWLock') "+backend, &stuck)
	return err == nil && stuck
}
