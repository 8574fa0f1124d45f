package postmaster

import (
	"context"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/netio/rawio"
	"kineshim/postgres/pgsession"
)

// purpose is what a prewarmed session is for.
type purpose int

const (
	ForSentinel purpose = iota
	ForEpoch
	ForSolo
)

// prewarmed holds the sessions that are needed right after a promotion. A session survives the
// promotion, and opening one takes longer than what it is used for.
type prewarmed struct {
	// mu guards open. A session that has been taken out belongs to the caller.
	mu   sync.Mutex
	open map[purpose]*prewarmedSession
}

// prewarmedSession is being opened until done is closed. conn is nil afterwards if that failed.
type prewarmedSession struct {
	done chan struct{}
	conn *pgconn.PgConn
}

// Ensure starts opening the session for a purpose, unless one is alive or being opened. life is the
// postmaster's.
func (a *prewarmed) Ensure(life context.Context, p purpose, connect func(context.Context) (*pgconn.PgConn, error)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if old := a.open[p]; old != nil {
		select {
		case <-old.done:
		default:
			return
		}
		if old.keepIfAlive() {
			return
		}
	}
	o := &prewarmedSession{done: make(chan struct{})}
	if a.open == nil {
		a.open = map[purpose]*prewarmedSession{}
	}
	a.open[p] = o
	go func() { // returns when the postmaster exits, at the latest
		defer close(o.done)
		if conn, err := connect(life); err == nil {
			o.conn = conn
		}
	}()
}

// keepIfAlive reports whether the session was opened and the server hasn't closed it. Otherwise it
// closes it. Call it when done is closed.
func (o *prewarmedSession) keepIfAlive() bool {
	if o.conn == nil {
		return false
	}
	if !rawio.Idle(o.conn.Conn()) {
		pgsession.CloseSession(o.conn)
		return false
	}
	return true
}

// Close closes the sessions that haven't been taken.
func (a *prewarmed) Close() {
	a.mu.Lock()
	unused := a.open
	a.open = nil
	a.mu.Unlock()
	for _, o := range unused {
		<-o.done // closed when the postmaster exits, or within ConnectTimeout
		if o.conn != nil {
			pgsession.CloseSession(o.conn)
		}
	}
}

// Take returns the session for the purpose, which then belongs to the caller; nil if none is alive.
func (a *prewarmed) Take(ctx context.Context, p purpose) *pgconn.PgConn {
	a.mu.Lock()
	o := a.open[p]
	a.mu.Unlock()
	if o == nil {
		return nil
	}
	select {
	case <-o.done:
	case <-ctx.Done():
		return nil
	}
	a.mu.Lock()
	mine := a.open[p] == o
	if mine {
		delete(a.open, p)
	}
	a.mu.Unlock()
	if !mine || !o.keepIfAlive() {
		return nil
	}
	return o.conn
}

// PrewarmedOr returns the prewarmed session, or opens one.
func (c *Child) PrewarmedOr(
	ctx context.Context, p purpose, open func(context.Context) (*pgconn.PgConn, error),
) (*pgconn.PgConn, error) {
	if conn := c.Prewarmed.Take(ctx, p); conn != nil {
		return conn, nil
	}
	return open(ctx)
}
