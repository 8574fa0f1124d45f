package postgres

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"

	"kineshim/internal/pgwire"
	"kineshim/internal/rawio"
)

// connectWithin bounds one connection attempt, whatever the caller's context: a frozen postmaster
// accepts connections and never answers.
const connectWithin = 5 * time.Second

var errNoCancel = errors.New("this session can't send cancel requests")

// connect opens a session over the unix socket; see connectTLS.
func connect(ctx context.Context, host string, port int, user, password, database string, params map[string]string) (*pgconn.PgConn, error) {
	return connectTLS(ctx, nil, host, port, user, password, database, params)
}

// connectTLS opens a session with exactly the given parameters: no environment variable or service
// file adds to them. Unless secure is nil, nothing is sent without TLS.
//
// The session can't send a cancel request, which the driver would otherwise do whenever a context
// ends. A commit that is cancelled while it waits for the standby becomes visible without having
// been replicated.
func connectTLS(ctx context.Context, secure *tls.Config, host string, port int, user, password, database string, params map[string]string) (*pgconn.PgConn, error) {
	cfg, err := pgconn.ParseConfig("host=/ port=1 user=x password=x dbname=x sslmode=disable passfile=/dev/null target_session_attrs=any")
	if err != nil {
		return nil, err
	}
	cfg.Host, cfg.Port, cfg.User, cfg.Password, cfg.Database = host, uint16(port), user, password, database
	cfg.RuntimeParams, cfg.TLSConfig = params, secure
	cfg.Fallbacks, cfg.ValidateConnect, cfg.AfterConnect = nil, nil, nil
	cfg.ConnectTimeout = connectWithin
	// A server that isn't ours must not be able to ask for the password in clear text.
	cfg.RequireAuth = "scram-sha-256"
	cfg.BuildContextWatcherHandler = func(c *pgconn.PgConn) ctxwatch.Handler {
		return &pgconn.DeadlineContextWatcherHandler{Conn: c.Conn()}
	}
	cfg.OnNotice = func(c *pgconn.PgConn, n *pgconn.Notice) { c.CustomData()[warningKey] = n.Message }
	var dialled atomic.Bool
	dialer := &net.Dialer{KeepAlive: 5 * time.Second}
	cfg.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		if dialled.Load() {
			return nil, errNoCancel
		}
		c, err := dialer.DialContext(ctx, network, address) // a name may have several addresses
		dialled.Store(err == nil)
		return rawio.Wrap(c), err
	}
	return pgconn.ConnectConfig(ctx, cfg)
}

// local opens a superuser session over the unix socket.
func (s *Server) local(ctx context.Context, database, synchronousCommit string) (*pgconn.PgConn, error) {
	if _, err := s.current(); err != nil {
		return nil, err
	}
	return s.connectAs(ctx, false, Superuser, database, pgwire.SessionSettings(map[string]string{
		"application_name":   "kineshim",
		"synchronous_commit": synchronousCommit,
		"search_path":        "pg_catalog",
	}))
}

// withLocal runs f in a superuser session on database postgres, which f has to itself. The session
// is kept for the next call, because opening one takes longer than most calls, and a failover needs
// several. After an error it is closed.
func (s *Server) withLocal(ctx context.Context, f func(*pgconn.PgConn) error) error {
	c, err := s.current()
	if err != nil {
		return err
	}
	conn := c.idle.take()
	if conn == nil {
		if conn, err = s.local(ctx, "postgres", "on"); err != nil {
			return err
		}
	}
	if err := f(conn); err != nil {
		CloseSession(conn)
		return err
	}
	c.idle.give(conn)
	return nil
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

// take returns a session that the server has not ended, or nil.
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
		CloseSession(conn)
	}
	return nil
}

func (i *idleSessions) give(conn *pgconn.PgConn) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.shut || len(i.open) >= maxIdle || conn.IsClosed() {
		CloseSession(conn)
		return
	}
	i.open = append(i.open, conn)
}

// close ends all sessions, and those that are given back later.
func (i *idleSessions) close() {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, conn := range i.open {
		CloseSession(conn)
	}
	i.open, i.shut = nil, true
}

// warningKey is the key under which a session keeps its last warning.
const warningKey = "warning"

// warned returns the last warning that the session got; "" for none.
func warned(conn *pgconn.PgConn) string {
	w, _ := conn.CustomData()[warningKey].(string)
	return w
}

// forgetWarning clears it.
func forgetWarning(conn *pgconn.PgConn) { delete(conn.CustomData(), warningKey) }

// CloseSession ends a session. It waits only a moment for a frozen server.
func CloseSession(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	conn.Close(ctx)
}

// queryJSON runs a query whose single row has one JSON column, and decodes it. If there is no row,
// it returns false and leaves out unchanged.
func queryJSON(ctx context.Context, conn *pgconn.PgConn, sql string, out any) (bool, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return false, err
	}
	if len(results) != 1 {
		return false, nil
	}
	return scanJSON(results[0].Rows, out)
}

// scanJSON decodes the only column of the first row into out, and reports whether there is a row.
func scanJSON(rows [][][]byte, out any) (bool, error) {
	if len(rows) == 0 {
		return false, nil
	}
	row := rows[0]
	if len(row) != 1 {
		return false, fmt.Errorf("%d columns, not 1", len(row))
	}
	return true, json.Unmarshal(row[0], out)
}

// Execute runs statements and ignores their rows.
func Execute(ctx context.Context, conn *pgconn.PgConn, sql string) error {
	_, err := conn.Exec(ctx, sql).ReadAll()
	return err
}

// inRecovery reports whether the server is a standby.
func (s *Server) inRecovery(ctx context.Context) (bool, error) {
	var is bool
	err := s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		_, err := queryJSON(ctx, conn, `SELECT to_json(pg_is_in_recovery())`, &is)
		return err
	})
	return is, err
}

// cannotConnectNow is the SQLSTATE of a server that is starting, stopping or restarting.
const cannotConnectNow = "57P03"

// SQLState returns the error's SQLSTATE; "" if it doesn't come from PostgreSQL.
func SQLState(err error) string {
	var e *pgconn.PgError
	if errors.As(err, &e) {
		return e.Code
	}
	return ""
}

// KineDSN returns the endpoint with which kine's pgsql driver connects as KineRole, through the
// socket in socketDir: Config's own, or that of a relay in front of it. It contains the password.
func (s *Server) KineDSN(socketDir string) string {
	u := url.URL{
		Scheme: "postgres",
		User:   url.UserPassword(KineRole, s.secrets.Load().Kine),
		Path:   "/" + Database,
		RawQuery: url.Values{
			"host":               {socketDir},
			"port":               {strconv.Itoa(s.cfg.Port)},
			"sslmode":            {"disable"},
			"synchronous_commit": {"on"},
		}.Encode(),
	}
	return u.String()
}
