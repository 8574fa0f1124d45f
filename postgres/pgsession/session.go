// Package pgsession opens and uses sessions on the local PostgreSQL and on the peer's. None of them
// can send a cancel request.
package pgsession

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"

	"kineshim/internal/netio/rawio"
	"kineshim/postgres"
)

// ConnectTimeout limits one connection attempt, regardless of the caller's context: a frozen
// postmaster accepts connections and never responds.
const ConnectTimeout = 5 * time.Second

var errNoCancel = errors.New("this session can't send cancel requests")

// Connect opens a session over the unix socket; see ConnectTLS.
func Connect(
	ctx context.Context, host string, port int, user, password, database string, params map[string]string,
) (*pgconn.PgConn, error) {
	return ConnectTLS(ctx, nil, host, port, user, password, database, params)
}

// ConnectTLS opens a session with exactly the given parameters: no environment variable or service
// file adds to them. Unless secure is nil, nothing is sent without TLS.
//
// The session can't send a cancel request, which the driver would otherwise do whenever a context
// is done. A commit that is canceled while it waits for the standby becomes visible without having
// been replicated.
func ConnectTLS(
	ctx context.Context, secure *tls.Config, host string, port int, user, password, database string,
	params map[string]string,
) (*pgconn.PgConn, error) {
	cfg, err := pgconn.ParseConfig(
		"host=/ port=1 user=x password=x dbname=x sslmode=disable passfile=/dev/null target_session_attrs=any")
	if err != nil {
		return nil, err
	}
	cfg.Host, cfg.Port, cfg.User, cfg.Password, cfg.Database = host, uint16(port), user, password, database
	cfg.RuntimeParams, cfg.TLSConfig = params, secure
	cfg.Fallbacks, cfg.ValidateConnect, cfg.AfterConnect = nil, nil, nil
	cfg.ConnectTimeout = ConnectTimeout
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

// warningKey is the key under which a session keeps its last warning.
const warningKey = "warning"

// Warning returns the last warning that the session got; "" for none.
func Warning(conn *pgconn.PgConn) string {
	w, _ := conn.CustomData()[warningKey].(string)
	return w
}

// ClearWarning clears the session's last warning.
func ClearWarning(conn *pgconn.PgConn) { delete(conn.CustomData(), warningKey) }

// CloseSession closes a session. It waits only briefly for a frozen server.
func CloseSession(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	conn.Close(ctx)
}

// QueryJSON runs a query whose single row has one JSON column, and decodes it. If there is no row,
// it returns false and leaves out unchanged. Outside a transaction, it retries after a recovery
// conflict that the session has survived.
func QueryJSON(ctx context.Context, conn *pgconn.PgConn, sql string, out any) (bool, error) {
	for attempt := 1; ; attempt++ {
		found, err := QueryJSONOnce(ctx, conn, sql, out)
		idle := !conn.IsClosed() && conn.TxStatus() == 'I'
		if !idle || !RetryConflict(ctx, conn, err, attempt) {
			return found, err
		}
	}
}

// QueryJSONOnce is QueryJSON for callers that pace their own retries.
func QueryJSONOnce(ctx context.Context, conn *pgconn.PgConn, sql string, out any) (bool, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return false, err
	}
	if len(results) != 1 {
		return false, nil
	}
	return ScanJSON(results[0].Rows, out)
}

// ScanJSON decodes the only column of the first row into out, and reports whether there is a row.
func ScanJSON(rows [][][]byte, out any) (bool, error) {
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

// CannotConnectNow is the SQLSTATE of a server that is starting, stopping or restarting.
const CannotConnectNow = "57P03"

// SQLState returns the error's SQLSTATE; "" if it doesn't come from PostgreSQL.
func SQLState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// LockNotAvailable is the SQLSTATE of an expired lock_timeout.
const LockNotAvailable = "55P03"

// WrongPassword is the SQLSTATE of a refused login.
const WrongPassword = "28P01"

// UndefinedFile is the SQLSTATE for a missing library that a session should load.
const UndefinedFile = "58P01"

// MustBeStandby returns ErrNotStandby unless the server is in recovery.
func MustBeStandby(ctx context.Context, conn *pgconn.PgConn) error {
	var is bool
	if _, err := QueryJSON(ctx, conn, `SELECT to_json(pg_is_in_recovery())`, &is); err != nil {
		return err
	}
	if !is {
		return postgres.ErrNotStandby
	}
	return nil
}

// MustBePrimary returns ErrNotPrimary if the server is in recovery.
func MustBePrimary(ctx context.Context, conn *pgconn.PgConn) error {
	switch err := MustBeStandby(ctx, conn); {
	case errors.Is(err, postgres.ErrNotStandby):
		return nil
	case err == nil:
		return postgres.ErrNotPrimary
	default:
		return err
	}
}

// TerminateBackend terminates a walsender if it still has this application_name.
func TerminateBackend(ctx context.Context, conn *pgconn.PgConn, pid int, appName string) error {
	return Execute(ctx, conn, fmt.Sprintf(
		`SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE pid = %d AND application_name = '%s'`, pid, appName))
}
