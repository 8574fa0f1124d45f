// Package connpool has the connections to kine's database other than the writing one: a limited
// pool of them, and transactions whose commit is known to have waited for the standby.
package connpool

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/netio/rawio"
)

// ErrClosed is the failure of a closed Pool.
var ErrClosed = errors.New("the table is closed")

// Pool is a limited set of connections to one PostgreSQL server. It opens them on demand and checks
// each new one.
//
// pgxpool doesn't fit. It can't adopt the connection that is opened before a failover. Its Close
// doesn't interrupt running calls, and waits for them without a deadline. And it keeps the slot of
// an interrupted connection for up to 15 s while it waits for the server to close it.
type Pool struct {
	// Config applies to new connections.
	Config *pgx.ConnConfig

	failed  func() error // why the pool must not be used any more, or nil
	check   func(context.Context, *pgx.Conn) error
	prepare map[string]string // by name

	slots chan struct{} // one for each connection in use
	ctx   context.Context
	end   context.CancelFunc

	mu     sync.Mutex  // guards idle and closed; orders inUse.Add before inUse.Wait
	idle   []*pgx.Conn // the most recently used last
	closed bool
	inUse  sync.WaitGroup
}

// New returns a pool of at most size connections, with the settings and the prepared statements. check
// runs on each new connection. The pool refuses calls while failed returns an error.
func New(config *pgx.ConnConfig, size int, failed func() error, check func(context.Context, *pgx.Conn) error,
	settings, prepare map[string]string) *Pool {
	p := &Pool{
		Config: Configure(config, settings), failed: failed, check: check, prepare: prepare,
		slots: make(chan struct{}, size),
	}
	p.ctx, p.end = context.WithCancel(context.Background())
	return p
}

// Configure returns the configuration of a pool's connections.
func Configure(config *pgx.ConnConfig, settings map[string]string) *pgx.ConnConfig {
	config = config.Copy()
	maps.Copy(config.RuntimeParams, settings)
	config.OnNotice = keepDoubt
	return config
}

// With calls f with a connection. It is reused afterwards, unless f leaves it busy or in a
// transaction. f's context is canceled when ctx is, or when the pool is closed.
func (p *Pool) With(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	if err := p.failed(); err != nil {
		return err
	}
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return ErrClosed
	}
	p.inUse.Add(1)
	p.mu.Unlock()
	defer p.inUse.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return p.reason(ctx.Err())
	}
	conn, err := p.take(ctx)
	if err != nil {
		return p.reason(fmt.Errorf("connect: %w", err))
	}
	err = f(ctx, conn)
	p.Give(conn)
	if err != nil {
		return p.reason(err)
	}
	return nil
}

// take returns the most recently used idle connection, or a new one.
func (p *Pool) take(ctx context.Context) (*pgx.Conn, error) {
	for {
		p.mu.Lock()
		last := len(p.idle) - 1
		if last < 0 {
			p.mu.Unlock()
			return ConnectPrepared(ctx, p.Config, p.check, p.prepare)
		}
		conn := p.idle[last]
		p.idle = p.idle[:last]
		p.mu.Unlock()
		if Alive(conn) {
			return conn, nil
		}
		Abandon(conn)
	}
}

// Give adds an idle connection to the pool, or closes it if it can't be reused.
func (p *Pool) Give(conn *pgx.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || conn.IsClosed() || conn.PgConn().IsBusy() || conn.PgConn().TxStatus() != 'I' {
		Abandon(conn)
		return
	}
	p.idle = append(p.idle, conn)
}

// reason adds ErrClosed if a connection's context was canceled because the pool was closed.
func (p *Pool) reason(err error) error {
	if p.ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrClosed, err)
	}
	return err
}

// AnyServer is the check that accepts every connection.
func AnyServer(context.Context, *pgx.Conn) error { return nil }

// ConnectPrepared opens a connection, checks it, and prepares statements by name.
func ConnectPrepared(ctx context.Context, config *pgx.ConnConfig, check func(context.Context, *pgx.Conn) error,
	statements map[string]string) (*pgx.Conn, error) {
	conn, err := pgx.ConnectConfig(ctx, config.Copy())
	if err != nil {
		return nil, err
	}
	err = check(ctx, conn)
	for name, sql := range statements {
		if err == nil {
			_, err = conn.PgConn().Prepare(ctx, name, sql, nil)
		}
	}
	if err != nil {
		Abandon(conn)
		return nil, err
	}
	return conn, nil
}

// Alive reports whether PostgreSQL has neither closed an idle connection nor sent anything, which
// would usually be the error that precedes a disconnect. It costs one system call. It must not take
// the lock that a Read of the socket holds: after a slow write, pgx leaves a goroutine in a Read,
// which returns with the next response.
func Alive(conn *pgx.Conn) bool {
	socket := conn.PgConn().Conn()
	_, plain := socket.(syscall.Conn) // TLS hides it
	return !conn.IsClosed() && (!plain || rawio.Idle(socket))
}

// Abandon closes a connection without notifying PostgreSQL, which then rolls back any open
// transaction.
func Abandon(conn *pgx.Conn) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = conn.Close(ended) // only reports the canceled context
}

// Close cancels running calls and closes the connections. Calls that haven't returned by the
// deadline are abandoned, and close their connections when they return.
func (p *Pool) Close(deadline time.Time) {
	p.mu.Lock()
	p.closed = true
	for _, conn := range p.idle {
		Abandon(conn)
	}
	p.idle = nil
	p.mu.Unlock()
	p.end()
	ended := make(chan struct{})
	go func() { // exits when the calls have returned
		p.inUse.Wait()
		close(ended)
	}()
	timeout := time.NewTimer(time.Until(deadline))
	defer timeout.Stop()
	select {
	case <-ended:
	case <-timeout.C:
	}
}
