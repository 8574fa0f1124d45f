package hostcache

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"kineshim/internal/netio/mss"
	"kineshim/internal/netio/rawio"
)

// attemptDelay is the head start that each address of a name has over the next (RFC 8305).
const attemptDelay = 250 * time.Millisecond

// Dial opens a TCP connection to host:port with the given dialer.
func (c *Cache) Dial(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
	if d.Timeout > 0 { // includes the lookup
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	var first atomic.Pointer[net.Conn]
	err := c.Try(ctx, address, func(ctx context.Context, address string) error {
		conn, err := d.DialContext(ctx, "tcp", address)
		if err == nil && !first.CompareAndSwap(nil, &conn) {
			conn.Close()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return *first.Load(), nil
}

// DialContext is Dial for grpc.WithContextDialer.
func (c *Cache) DialContext(ctx context.Context, address string) (net.Conn, error) {
	return c.Dial(ctx, &net.Dialer{}, address)
}

// DialTimeout is Dial for connections between voters. They use small segments, because the way to
// the witness may drop large packets.
func (c *Cache) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	conn, err := c.Dial(context.Background(), &net.Dialer{Timeout: timeout, Control: mss.Limit}, address)
	return rawio.Wrap(conn), err
}

// Try calls f with ip:port for each address of host:port until one call succeeds. Calls may overlap.
// Once all have returned, Try returns nil if any succeeded, or else the first error. A refused
// connection takes precedence, because it shows that the machine may be up.
func (c *Cache) Try(ctx context.Context, address string, f func(ctx context.Context, address string) error) error {
	address = c.Redirected(address)
	host, port, ok := splitName(address)
	if !ok || c == nil {
		return f(ctx, address)
	}
	_, err := c.Lookup(ctx, host)
	if err != nil {
		return &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	addrs := c.snapshot(host).addrs

	type attempt struct {
		addr netip.Addr
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, pending, succeeded := make(chan attempt), 0, false
	for len(addrs) > 0 || pending > 0 {
		var next <-chan time.Time
		if len(addrs) > 0 {
			addr := addrs[0]
			addrs, pending, next = addrs[1:], pending+1, time.After(attemptDelay)
			go func() { results <- attempt{addr, f(ctx, net.JoinHostPort(addr.String(), port))} }()
		}
		select {
		case <-next:
		case a := <-results:
			pending, err = pending-1, cmp.Or(err, a.err)
			if errors.Is(a.err, syscall.ECONNREFUSED) {
				err = a.err
			}
			if a.err == nil && !succeeded {
				addrs, succeeded = nil, true
				c.prefer(host, a.addr)
				cancel()
			}
		}
	}
	if succeeded {
		return nil
	}
	return err
}

// prefer moves an address that accepts connections to the front.
func (c *Cache) prefer(host string, addr netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[host]
	if slices.Contains(e.addrs, addr) {
		e.addrs = withFirst(addr, e.addrs)
	}
}
