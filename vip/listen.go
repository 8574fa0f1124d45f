package vip

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Listen opens a TCP port on an address that may not be on this machine yet. Listening on all
// addresses instead would also serve those that the operator has not configured.
func Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, error) {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var err error
		if cerr := c.Control(func(fd uintptr) {
			if addr.Addr().Is4() {
				err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1)
			} else {
				err = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_FREEBIND, 1)
			}
		}); cerr != nil {
			return cerr
		}
		return err
	}}
	ln, err := lc.Listen(ctx, "tcp", addr.String())
	if err != nil {
		return nil, fmt.Errorf("listen on the virtual address: %w", err)
	}
	return ln, nil
}

// Connections tracks the clients' connections to virtual addresses. When an address leaves, the
// clients would notice only when they send something, and a client that only waits would wait
// forever. Its methods are safe for concurrent use.
type Connections struct {
	// Opened is called for each new connection from another machine, unless it is nil. It must not
	// block. Set it before the first connection.
	Opened func()

	mu   sync.Mutex // guards the fields below
	open map[netip.Addr]map[*knownConn]struct{}
	// refused are the addresses that accept no connections.
	refused map[netip.Addr]bool
}

// Wrap returns a listener whose connections c tracks by their local address.
func (c *Connections) Wrap(ln net.Listener) net.Listener { return &knownListener{ln, c} }

// Refuse resets all connections to an address, and new ones too, until Admit is called.
func (c *Connections) Refuse(addr netip.Addr) {
	c.mu.Lock()
	all := c.open[addr]
	delete(c.open, addr)
	if c.refused == nil {
		c.refused = map[netip.Addr]bool{}
	}
	c.refused[addr] = true
	c.mu.Unlock()
	for conn := range all {
		conn.reset()
	}
}

// Admit accepts connections to an address again.
func (c *Connections) Admit(addr netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.refused, addr)
}

type knownListener struct {
	net.Listener
	all *Connections
}

// Accept returns the next connection that is not refused.
func (l *knownListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		tcp, ok := conn.(*net.TCPConn)
		at, err := netip.ParseAddrPort(conn.LocalAddr().String())
		if err != nil || !ok {
			return conn, nil
		}
		k := &knownConn{tcp, l.all, at.Addr().Unmap()}
		if l.all.add(k) {
			return k, nil
		}
		k.reset()
	}
}

// add starts tracking the connection; false if it is refused.
func (c *Connections) add(k *knownConn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refused[k.at] {
		return false
	}
	if c.open == nil {
		c.open = map[netip.Addr]map[*knownConn]struct{}{}
	}
	if c.open[k.at] == nil {
		c.open[k.at] = map[*knownConn]struct{}{}
	}
	c.open[k.at][k] = struct{}{}
	if c.Opened != nil && !k.at.IsLoopback() {
		c.Opened()
	}
	return true
}

// knownConn keeps TCPConn's methods, including half-closing.
type knownConn struct {
	*net.TCPConn
	all *Connections
	at  netip.Addr
}

// Close also stops tracking the connection.
func (k *knownConn) Close() error {
	k.all.mu.Lock()
	delete(k.all.open[k.at], k)
	k.all.mu.Unlock()
	return k.TCPConn.Close()
}

// reset aborts the connection immediately. The client notices even if data were still on the way to
// it, and the kernel need not send anything more from an address that has gone.
func (k *knownConn) reset() {
	_ = k.SetLinger(0) // fails only on a closed connection
	k.TCPConn.Close()
}
