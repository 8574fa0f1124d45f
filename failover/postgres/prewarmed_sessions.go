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

// keepPrewarmedFor is how long a prewarmed session is kept. It is needed a few milliseconds after
// the promotion. An unused one does harm: among the replication clients, for example, it could be
// mistaken for one that acknowledges commits.
const keepPrewarmedFor = 5 * time.Second

// prewarmed holds the sessions that are needed right after a promotion. They are opened while
// PostgreSQL ends its recovery, which waits for the disk. A session survives the promotion, and
// opening one takes longer than what it is used for.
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

// prewarmSessions starts opening the sessions. If one fails, the method that needs it opens its
// own.
func (s *Server) prewarmSessions(c *child) {
	how := map[purpose]func(context.Context) (*pgconn.PgConn, error){
		forSentinel: s.sentinelSession,
		forEpoch:    s.warmEpochSession,
		forSolo:     s.soloSession,
	}
	open := make(map[purpose]*prewarmedSession, len(how))
	for p, connect := range how {
		a := &prewarmedSession{done: make(chan struct{})}
		open[p] = a
		c.goBackground(func(life context.Context) {
			defer close(a.done)
			if conn, err := connect(life); err == nil {
				a.conn = conn
			}
		})
	}
	c.prewarmed.set(open)
	c.goBackground(func(life context.Context) {
		t := time.NewTimer(keepPrewarmedFor)
		defer t.Stop()
		select {
		case <-t.C:
		case <-life.Done():
		}
		c.prewarmed.set(nil)
	})
}

// set closes the unused sessions, and keeps the given ones instead.
func (a *prewarmed) set(open map[purpose]*prewarmedSession) {
	a.mu.Lock()
	old := a.open
	a.open = open
	a.mu.Unlock()
	for _, o := range old {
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
	delete(a.open, p)
	a.mu.Unlock()
	if !mine || o.conn == nil {
		return nil
	}
	if !rawio.Idle(o.conn.Conn()) {
		CloseSession(o.conn)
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
