package connlimit

import (
	"net"
	"sync"
)

// Wrap returns a listener whose connections are counted. Connections above a limit are closed at
// once, and reported to refused unless that is nil. refused must not block.
func (l *Limiter) Wrap(ln net.Listener, refused func(from net.Addr, why error)) net.Listener {
	return &listener{ln, l, refused}
}

type listener struct {
	net.Listener
	limiter *Limiter
	refused func(net.Addr, error)
}

// Accept returns the next connection that is within the limits.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		leave, err := l.limiter.Enter(c.RemoteAddr())
		if err == nil {
			return &conn{Conn: c, leave: sync.OnceFunc(leave)}, nil
		}
		c.Close()
		if l.refused != nil {
			l.refused(c.RemoteAddr(), err)
		}
	}
}

type conn struct {
	net.Conn
	leave func()
}

// Close also frees the connection's slot.
func (c *conn) Close() error {
	err := c.Conn.Close()
	c.leave()
	return err
}
