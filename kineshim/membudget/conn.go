package membudget

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"
)

// Listener lets a budget close the listener's connections if they stall. It then calls evicted.
func Listener(ln net.Listener, evicted func(from net.Addr)) net.Listener {
	return listener{ln, evicted}
}

type listener struct {
	net.Listener
	evicted func(net.Addr)
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, evicted: l.evicted, opened: time.Now()}, nil
}

// conn knows when it last sent something. It is below TLS, so closing it doesn't block.
type conn struct {
	net.Conn
	evicted func(net.Addr)
	opened  time.Time
	// wrote is the time.Duration from opened to the end of the last write.
	wrote atomic.Int64
}

func (c *conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.wrote.Store(int64(time.Since(c.opened)))
	return n, err
}

func (c *conn) idle() time.Duration { return time.Since(c.opened) - time.Duration(c.wrote.Load()) }

func (c *conn) evict() {
	if c.Close() == nil { // otherwise, the client has already gone
		c.evicted(c.RemoteAddr())
	}
}

// connAddr leads from a call to its connection, of which gRPC exposes only the addresses.
type connAddr struct {
	net.Addr
	conn *conn
}

func (c *conn) LocalAddr() net.Addr { return connAddr{c.Conn.LocalAddr(), c} }

// connOf returns nil unless the call has come through a Listener.
func connOf(ctx context.Context) *conn {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	a, _ := p.LocalAddr.(connAddr)
	return a.conn
}
