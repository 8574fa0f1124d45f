package hostcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
)

// ListenFunc opens a TCP listener on host:port.
type ListenFunc func(ctx context.Context, address string) (net.Listener, error)

// ListenTCP is the ListenFunc without socket options.
func ListenTCP(ctx context.Context, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

// Listen opens a listener with listen. If the host is a name, the listener moves when the name gets
// another address of this machine. A name without a known address is a *net.DNSError.
func (c *Cache) Listen(ctx context.Context, address string, listen ListenFunc) (net.Listener, error) {
	host, port, ok := splitName(address)
	if !ok || c == nil {
		return listen(ctx, address)
	}
	addrs, err := c.Lookup(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	l := &listener{cache: c, host: host, port: port, listen: listen}
	if l.current, l.addr, err = l.bind(ctx, addrs); err != nil {
		return nil, err
	}
	c.mu.Lock()
	c.listeners = append(c.listeners, l)
	addrs = c.entries[host].addrs // a lookup may have finished meanwhile
	c.mu.Unlock()
	l.follow(ctx, addrs)
	return l, nil
}

// Supervisor is the service manager; service.Notifier implements it.
type Supervisor interface {
	Ready()
	Heartbeat()
	Status(line string)
}

// AwaitLocal waits until each name among the addresses (host:port) has a known address on this
// machine, so that Listen can succeed. Meanwhile it reports the reason, and keeps the supervisor
// from restarting the process. It fails only if ctx is canceled.
func (c *Cache) AwaitLocal(ctx context.Context, addresses []string, s Supervisor) error {
	for logged := false; ; logged = true {
		attempt, cancel := context.WithTimeout(ctx, minRefresh)
		err := c.checkLocal(attempt, addresses)
		if err != nil && ctx.Err() == nil {
			reason := fmt.Sprintf("waiting for DNS: %v. Start the name server, or add the name to /etc/hosts", err)
			if !logged {
				c.log.Error(reason)
				s.Ready()
			}
			s.Status(reason)
			s.Heartbeat()
			<-attempt.Done()
		}
		cancel()
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

func (c *Cache) checkLocal(ctx context.Context, addresses []string) error {
	for _, address := range addresses {
		host, _, ok := splitName(address)
		if !ok {
			continue
		}
		addrs, err := c.Lookup(ctx, host)
		if err != nil {
			return fmt.Errorf("no address is known for %s, on which this member listens (%w)", host, err)
		}
		if !slices.ContainsFunc(addrs, isLocal) {
			return fmt.Errorf("this member listens on %s, last known as %v, which is not this machine", host, addrs)
		}
	}
	return nil
}

// isLocal reports whether the address can be bound. Other errors are left for Listen to report.
func isLocal(addr netip.Addr) bool {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, 0)))
	if err == nil {
		conn.Close()
	}
	return !errors.Is(err, syscall.EADDRNOTAVAIL)
}

// listener listens on one address of a name.
type listener struct {
	cache      *Cache
	host, port string
	listen     ListenFunc

	mu      sync.Mutex // guards the fields below
	current net.Listener
	addr    netip.Addr
	closed  bool
	failing bool // the last attempt to move failed
}

// bind listens on the first of the addresses that this machine has.
func (l *listener) bind(ctx context.Context, addrs []netip.Addr) (net.Listener, netip.Addr, error) {
	var firstErr error
	for _, addr := range addrs {
		ln, err := l.listen(ctx, net.JoinHostPort(addr.String(), l.port))
		if !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return ln, addr, err
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, netip.Addr{}, firstErr
}

// follow moves the listener if its address is no longer among addrs. Open connections stay.
func (l *listener) follow(ctx context.Context, addrs []netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || slices.Contains(addrs, l.addr) {
		return
	}
	ln, addr, err := l.bind(ctx, addrs)
	if err != nil {
		if !l.failing {
			l.cache.log.Warn("can't listen on the host's new address; keeping the old one and retrying",
				"host", l.host, "listen", l.current.Addr().String(), "error", err)
		}
		l.failing = true
		return
	}
	l.current.Close()
	l.current, l.addr, l.failing = ln, addr, false
	l.cache.log.Info("listening on the host's new address", "host", l.host, "listen", ln.Addr().String())
}

func (l *listener) socket() net.Listener {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		ln := l.socket()
		if conn, err := ln.Accept(); err == nil || ln == l.socket() {
			return conn, err
		}
	}
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.socket().Addr() }

// Close implements net.Listener.
func (l *listener) Close() error {
	l.cache.mu.Lock()
	l.cache.listeners = slices.DeleteFunc(l.cache.listeners, func(other *listener) bool { return other == l })
	l.cache.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	return l.current.Close()
}
