package postgres

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/rawio"
)

// purpose is what a prewarmed session is for.
type purpose int

const (
	forSentinel purpose = iota
	forEpoch
	forSolo
)

// keepPrewarmedFor is how long prewarmed sessions are kept after a promotion has begun. They are
// needed within milliseconds. An unused one does harm: among the replication clients, for example,
// it could be mistaken for one that acknowledges commits.
const keepPrewarmedFor = 5 * time.Second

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

// Prewarm starts opening the sessions that this standby will need if it is promoted, unless they
// are open. They stay until then. If one fails, the method that needs it opens its own.
func (s *Server) Prewarm() {
	if c, err := s.current(); err == nil {
		s.prewarm(c)
	}
}

func (s *Server) prewarm(c *child) {
	c.prewarmed.ensure(c.life, forSentinel, s.sentinelSession)
	c.prewarmed.ensure(c.life, forEpoch, s.warmEpochSession)
}

// prewarmForPromotion adds the replication connection, which a standby must not have for long. It
// is opened while PostgreSQL ends its recovery, which waits for the disk.
func (s *Server) prewarmForPromotion(c *child) {
	s.prewarm(c)
	c.prewarmed.ensure(c.life, forSolo, s.soloSession)
	time.AfterFunc(keepPrewarmedFor, c.prewarmed.close)
}

// ensure starts opening the session for a purpose, unless one is alive or being opened. life is the
// postmaster's.
func (a *prewarmed) ensure(life context.Context, p purpose, connect func(context.Context) (*pgconn.PgConn, error)) {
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
	go func() { // ends with the postmaster at the latest
		defer close(o.done)
		if conn, err := connect(life); err == nil {
			o.conn = conn
		}
	}()
}

// keepIfAlive reports whether the session was opened and the server hasn't ended it. Otherwise it
// closes it. Call it when done is closed.
func (o *prewarmedSession) keepIfAlive() bool {
	if o.conn == nil {
		return false
	}
	if !rawio.Idle(o.conn.Conn()) {
		CloseSession(o.conn)
		return false
	}
	return true
}

// close closes the sessions that haven't been taken.
func (a *prewarmed) close() {
	a.mu.Lock()
	unused := a.open
	a.open = nil
	a.mu.Unlock()
	for _, o := range unused {
		<-o.done // it ends with the postmaster, or within connectWithin
		if o.conn != nil {
			CloseSession(o.conn)
		}
	}
}

// take returns the session for the purpose, which then belongs to the caller; nil if none is alive.
func (a *prewarmed) take(ctx context.Context, p purpose) *pgconn.PgConn {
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

// prewarmedOr returns the prewarmed session, or opens one.
func (c *child) prewarmedOr(ctx context.Context, p purpose, open func(context.Context) (*pgconn.PgConn, error)) (*pgconn.PgConn, error) {
	if conn := c.prewarmed.take(ctx, p); conn != nil {
		return conn, nil
	}
	return open(ctx)
}
