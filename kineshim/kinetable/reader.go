package kinetable

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/netio/pgwire"
	"kineshim/internal/timers"
	"kineshim/kineshim/kinetable/connpool"
)

const (
	// readerConnections limits a Reader's connections: one for a load, and some for other reads at the
	// same time.
	readerConnections = 4
	// readerName is the application_name of its sessions. A takeover doesn't warn of sessions whose
	// name has this prefix.
	readerName = "kineshim_reader"
	// maxConflicts limits the consecutive retries of a statement that replay canceled before it read
	// anything. With the pauses, that gives a lagging standby a few seconds to replay the conflicting
	// WAL.
	maxConflicts = 100
	// conflictPause lets replay continue before a statement is retried.
	conflictPause = 20 * time.Millisecond
)

var (
	// ErrNoTable is returned if no engine of ours has ever used the database: kine's table is
	// missing or belongs to plain kine.
	ErrNoTable = errors.New("kineshim's tables do not exist in this database")
	// ErrBehind is returned for rows that this PostgreSQL doesn't have yet.
	ErrBehind = errors.New("the table has not reached that row yet")
)

// Reader reads kine's table while an engine uses it: on a standby what has been replayed there, or
// on the primary itself, even if their roles change meanwhile. It takes no locks. Its statements
// are short, because a standby cancels those that block replay; they are then retried. All methods
// may be called from any goroutine.
//
// It doesn't know which PostgreSQL it reads from, and reconnects if that restarts. The caller must
// know whether its rows are the primary's, and which of them are durable.
type Reader struct {
	log  *slog.Logger
	pool *connpool.Pool // nil if unusable isn't
	// unusable is the error of a malformed connection string.
	unusable error

	piece     int          // rows that one statement of Load reads
	conflicts atomic.Int64 // statements that replay has canceled
}

// OpenReader returns a reader that connects on demand. c.DSN may point to a hot standby or to a
// primary.
func OpenReader(c Config) *Reader {
	r := &Reader{log: c.Log, piece: pieceRows}
	if r.log == nil {
		r.log = slog.New(slog.DiscardHandler)
	}
	config, err := sessionConfig(c.DSN)
	if err != nil {
		r.unusable = err
		return r
	}
	config.RuntimeParams["application_name"] = readerName
	config.RuntimeParams["lock_timeout"] = fmt.Sprint(c.LockTimeout.Milliseconds())
	never := func() error { return nil }
	r.pool = connpool.New(config, readerConnections, never, connpool.AnyServer, readSettings, map[string]string{
		selectValues: valuesSQL, selectRows: rowsSQL, selectHistory: historyNowSQL, selectNewest: newestSQL,
		selectPiece:   pieceSQL,
		selectLengths: lengthsSQL,
	})
	return r
}

// Close cancels running calls and closes the connections. It takes at most about five seconds. All
// other calls then return ErrClosed.
func (r *Reader) Close() {
	if r.pool != nil {
		r.pool.Close(time.Now().Add(closeTimeout))
	}
}

// with calls f with a connection.
func (r *Reader) with(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	if r.unusable != nil {
		return r.unusable
	}
	err := r.pool.With(ctx, f)
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok {
		switch refused.Code {
		case "42P01", "42703", "3D000": // undefined table, undefined column, no such database
			return fmt.Errorf("%w: %w", ErrNoTable, err)
		}
	}
	return err
}

// repeat calls read again if replay has canceled it, up to maxConflicts times in a row. It gives up
// if conn, on which read runs unless it is nil, was closed.
func (r *Reader) repeat(ctx context.Context, conn *pgx.Conn, read func() (more bool, err error)) error {
	for vain := 0; ; {
		more, err := read()
		if !isConflict(err) {
			return err
		}
		r.conflicts.Add(1)
		if conn != nil && conn.IsClosed() {
			return err
		}
		if vain++; more {
			vain = 0
		}
		if vain == maxConflicts {
			return fmt.Errorf("canceled by replay %d times in a row: %w", vain, err)
		}
		if !timers.Sleep(ctx, conflictPause) {
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// isConflict reports whether a statement was canceled because it blocked replay, or by
// pg_cancel_backend. Nothing else cancels one.
func isConflict(err error) bool {
	var refused *pgconn.PgError
	return pgwire.IsRecoveryConflict(err) || errors.As(err, &refused) && refused.Code == "57014"
}
