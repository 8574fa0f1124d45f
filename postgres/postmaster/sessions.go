package postmaster

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/netio/pgwire"
	"kineshim/internal/netio/rawio"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// Connect opens a superuser session over the unix socket.
func (s *Supervisor) Connect(ctx context.Context, database, synchronousCommit string) (*pgconn.PgConn, error) {
	return s.connect(ctx, database, map[string]string{"synchronous_commit": synchronousCommit})
}

// ConnectToInspect opens one that reads catalogs without their indexes. An index scan that meets a lost page
// would spread the loss to the standby.
func (s *Supervisor) ConnectToInspect(ctx context.Context, database string) (*pgconn.PgConn, error) {
	return s.connect(ctx, database, map[string]string{"ignore_system_indexes": "on"})
}

func (s *Supervisor) connect(ctx context.Context, database string, more map[string]string) (*pgconn.PgConn, error) {
	if _, err := s.Current(); err != nil {
		return nil, err
	}
	more["application_name"] = "kineshim"
	more["search_path"] = "pg_catalog"
	if database != "postgres" && database != postgres.Database { // an application may own it
		more = pgsession.GuardedSettings(s.runner.Major(), more)
	}
	return s.dialer.ConnectAs(ctx, false, postgres.Superuser, database, pgwire.SessionSettings(more))
}

// WithSession runs f in a superuser session on database postgres, which f has to itself. The
// session is kept for the next call, because opening one takes longer than most calls, and a
// failover needs several. After an error it is closed.
//
// On a standby, f runs again in a new session after a recovery conflict. If that would be unsafe, f
// must return ErrUnknownOutcome.
func (s *Supervisor) WithSession(ctx context.Context, f func(*pgconn.PgConn) error) error {
	c, err := s.Current()
	if err != nil {
		return err
	}
	conn := c.Idle.take()
	if conn == nil {
		if conn, err = s.Connect(ctx, "postgres", "on"); err != nil {
			return err
		}
	}
	for attempt := 1; ; attempt++ {
		failure := f(conn)
		if failure == nil {
			c.Idle.give(conn)
			return nil
		}
		retry := pgsession.RetryConflict(ctx, conn, failure, attempt)
		pgsession.CloseSession(conn)
		if !retry || errors.Is(failure, postgres.ErrUnknownOutcome) {
			return failure
		}
		if conn, err = s.Connect(ctx, "postgres", "on"); err != nil {
			return fmt.Errorf("%w; reconnect: %w", failure, err)
		}
		if c.Exited() { // f's caller may rely on the postmaster that it has seen
			pgsession.CloseSession(conn)
			return failure
		}
	}
}

// maxIdle is how many sessions are kept. Few are needed at the same time.
const maxIdle = 2

// idleSessions are the kept sessions that are not in use.
type idleSessions struct {
	mu sync.Mutex
	// open is nil once shut is set.
	open []*pgconn.PgConn
	shut bool
}

// take returns a session that the server has not closed, or nil.
func (i *idleSessions) take() *pgconn.PgConn {
	i.mu.Lock()
	defer i.mu.Unlock()
	for len(i.open) > 0 {
		last := len(i.open) - 1
		conn := i.open[last]
		i.open = i.open[:last]
		if rawio.Idle(conn.Conn()) { // only the next query shows whether the session works
			return conn
		}
		pgsession.CloseSession(conn)
	}
	return nil
}

func (i *idleSessions) give(conn *pgconn.PgConn) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.shut || len(i.open) >= maxIdle || conn.IsClosed() {
		pgsession.CloseSession(conn)
		return
	}
	i.open = append(i.open, conn)
}

// Close closes all idle sessions, and any that are returned later.
func (i *idleSessions) Close() {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, conn := range i.open {
		pgsession.CloseSession(conn)
	}
	i.open, i.shut = nil, true
}

// InRecovery reports whether the server is a standby.
func (s *Supervisor) InRecovery(ctx context.Context) (bool, error) {
	var is bool
	err := s.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(pg_is_in_recovery())`, &is)
		return err
	})
	return is, err
}
