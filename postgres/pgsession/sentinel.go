package pgsession

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/netio/rawio"
)

// Sentinel is an idle session that closes when all the server's sessions do: after a shutdown, the
// postmaster's death, or a backend crash, after which the postmaster exits too. So while the
// Sentinel is alive, every session opened after it uses the same shared memory.
//
// It is permanently dead once any byte arrives or the connection closes.
type Sentinel struct {
	conn net.Conn
	raw  syscall.RawConn
	dead atomic.Bool
	// closed is closed by watch when the session has closed.
	closed chan struct{}
	once   sync.Once
}

func NewSentinel(ctx context.Context, conn *pgconn.PgConn) (*Sentinel, error) {
	// A session from before a promotion learns of it with the next response.
	if err := conn.Ping(ctx); err != nil {
		return nil, err
	}
	if err := conn.SyncConn(ctx); err != nil {
		return nil, err
	}
	hijacked, err := conn.Hijack()
	if err != nil {
		return nil, err
	}
	sc, ok := hijacked.Conn.(syscall.Conn)
	if !ok {
		return nil, errors.New("the connection is not a socket")
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil, err
	}
	se := &Sentinel{conn: hijacked.Conn, raw: raw, closed: make(chan struct{})}
	go se.watch()
	return se, nil
}

// Alive reports whether the session is alive, by asking the kernel, which takes about a
// microsecond. It never blocks, and is safe for concurrent use.
func (se *Sentinel) Alive() bool {
	if se.dead.Load() {
		return false
	}
	if !rawio.Idle(se.conn) {
		se.dead.Store(true)
		return false
	}
	return true
}

// Ended is the opposite of Alive without a system call, so it may be a moment late.
func (se *Sentinel) Ended() bool { return se.dead.Load() }

// Closed returns a channel that is closed soon after the session closes. Alive reports it at
// once.
func (se *Sentinel) Closed() <-chan struct{} { return se.closed }

// Close closes the session and waits for watch. It may be called more than once.
func (se *Sentinel) Close() {
	se.once.Do(func() {
		se.dead.Store(true)
		se.conn.Close()
	})
	<-se.closed
}

// watch waits until the connection is readable, which means data or EOF.
func (se *Sentinel) watch() {
	defer close(se.closed)
	// An error means that Close was called.
	_ = se.raw.Read(func(fd uintptr) bool { return !rawio.Quiet(fd) })
	se.dead.Store(true)
}
