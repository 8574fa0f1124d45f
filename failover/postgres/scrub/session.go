package scrub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgsession"
	"kineshim/internal/damage"
	"kineshim/internal/netio/pgwire"
	"kineshim/internal/timers"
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

// settings override those of the operator, the database and the role. With the planner's, a range
// of ctids is read from the heap, and an ORDER BY from the index.
var settings = map[string]string{
	"application_name":                applicationName,
	"search_path":                     "pg_catalog",
	"default_transaction_read_only":   "on",
	"lock_timeout":                    "100ms",
	"statement_timeout":               "30s",
	"row_security":                    "off",
	"jit":                             "off",
	"max_parallel_workers_per_gather": "0",
	"enable_seqscan":                  "off",
	"enable_bitmapscan":               "off",
	"enable_sort":                     "off",
	"enable_incremental_sort":         "off",
	"enable_tidscan":                  "on",
	"enable_indexscan":                "on",
	"enable_indexonlyscan":            "on",
}

// session runs short statements in one database, each in its own transaction. It connects when
// needed, since a recovery conflict may close the connection.
type session struct {
	connect func(context.Context) (*pgconn.PgConn, error)
	run     *run
	conn    *pgconn.PgConn
}

func (r *run) superuser(database string) *session {
	params := pgwire.SessionSettings(settings)
	// damage.IsSymptom and refusal read some messages.
	params["lc_messages"] = "C"
	return &session{run: r, connect: func(ctx context.Context) (*pgconn.PgConn, error) {
		conn, err := r.dialer.ConnectAs(ctx, false, postgres.Superuser, database, params)
		// Any other database may have been dropped or renamed.
		if database == "postgres" && pgsession.SQLState(err) == "3D000" {
			return nil, damage.Mismatch("pg_database or its index has lost the database postgres")
		}
		return conn, err
	}}
}

// owner returns a session with the privileges of a database's application; nil if none is configured.
// A query on an application's table can run its code, as in an index expression, so a superuser must
// not run one. SET ROLE is no protection, because that code can undo it.
func (r *run) owner(database string) *session {
	for _, a := range r.conf.Applications() {
		if a.Database == database {
			return &session{run: r, connect: func(ctx context.Context) (*pgconn.PgConn, error) {
				return pgsession.Connect(ctx, r.cfg.SocketDir, r.cfg.Port, a.ScrubRole(),
					a.ScrubPassword(r.dialer.Secrets()), database, pgwire.SessionSettings(settings))
			}}
		}
	}
	return nil
}

func (s *session) close() {
	if s != nil && s.conn != nil {
		pgsession.CloseSession(s.conn)
		s.conn = nil
	}
}

// read is query, but returns a damage.Finding for a confirmed symptom. run.note sets its scope.
func (s *session) read(ctx context.Context, sql string, out any) error {
	return damage.Confirm(ctx, damage.Files, func() error { return s.query(ctx, sql, out) })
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

// conflicts are the SQLSTATEs of a statement that lost to another process: a lock timeout, two kinds
// of recovery conflict, and a terminated session.
var conflicts = []string{"55P03", "40001", "40P01", "57P01"}

// query decodes a statement's JSON result, and then pauses. It retries after conflicts.
func (s *session) query(ctx context.Context, sql string, out any) error {
	for attempt := 1; ; attempt++ {
		began := time.Now()
		err := s.attempt(ctx, sql, out)
		if err == nil {
			return s.run.pace.Rest(ctx, began)
		}
		if !slices.Contains(conflicts, pgsession.SQLState(err)) || attempt == maxAttempts ||
			!timers.Sleep(ctx, retryPause) {
			return err
		}
	}
}

func (s *session) attempt(scrub context.Context, sql string, out any) (err error) {
	ctx, cancel := context.WithTimeout(scrub, statementTimeout)
	defer cancel()
	if s.conn == nil || s.conn.IsClosed() {
		if s.conn, err = s.connect(ctx); err != nil {
			return refusal(err)
		}
	}
	pid := s.conn.PID()
	_, err = pgsession.QueryJSON(ctx, s.conn, sql, out)
	if err != nil && ctx.Err() != nil && scrub.Err() == nil && s.run.isStuck(scrub, pid) {
		return damage.Finding{Scope: damage.Files, What: "a read never ends, and PostgreSQL can't terminate it"}
	}
	// An application's function can raise any SQLSTATE.
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Routine == "exec_stmt_raise" {
		return errors.New("an application's function failed: " + e.Message)
	}
	return err
}

// isStuck reports whether a backend that has outlived its statement_timeout also ignores its
// termination, without waiting for the disk. A stale page can make an index's links circular. The
// backend then holds a page's lock forever, which also stops replay.
func (r *run) isStuck(ctx context.Context, pid uint32) (stuck bool) {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	conn, err := r.superuser("postgres").connect(ctx)
	if err != nil {
		return false
	}
	defer pgsession.CloseSession(conn)
	backend := fmt.Sprintf("FROM pg_stat_activity WHERE pid = %d AND state = 'active'", pid)
	err = pgsession.Execute(ctx, conn,
		fmt.Sprintf("SELECT pg_terminate_backend(pid, %d) %s", terminateTimeout.Milliseconds(), backend))
	if err == nil {
		_, err = pgsession.QueryJSON(ctx, conn,
			"SELECT to_json(coalesce(wait_event_type, 'LWLock') = 'LWLock') "+backend, &stuck)
	}
	return err == nil && stuck
}

// errRefused: the database has been dropped or renamed, or doesn't admit the role.
var errRefused = errors.New("the database refuses the connection")

// refusal classifies the error of a connection attempt.
func refusal(err error) error {
	e, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case !ok || damage.IsSymptom(err):
		return err
	case e.Routine == "ValidatePgVersion" || strings.Contains(e.Detail, "subdirectory"):
		return damage.Mismatch("%s: %s", e.Message, e.Detail)
	case slices.Contains([]string{"3D000", "55000", "57P04", "42501", "28000", "28P01"}, e.Code):
		return errors.Join(errRefused, err)
	}
	return err
}
