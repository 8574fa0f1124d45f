// Package connlimit limits how many connections are open at once, in total and per source, over any
// number of listeners. So no single client can lock the others out, and the node keeps the file
// descriptors that it needs itself.
package connlimit

import (
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
)

// yieldEvery is how many connections are accepted before other goroutines get their turn. Accepting
// is faster than a handshake, so a flood would otherwise put thousands of goroutines into Go's run
// queue, where Raft's heartbeats wait behind them until the other server takes over. This way the
// flood waits in the kernel's backlog. Yielding after each one would keep new clients out while the
// node is busy.
const yieldEvery = 16

// Limiter counts open connections. It is safe for concurrent use.
type Limiter struct {
	arrived atomic.Uint32

	mu                    sync.Mutex // guards the fields below
	limit, limitPerSource int
	open                  int
	bySource              map[string]int // only sources with open connections
	separate              map[netip.Addr]bool
	refused               uint64
}

// New returns a Limiter for limit connections in total, and limitPerSource from one source.
func New(limit, limitPerSource int) *Limiter {
	return &Limiter{
		limit: limit, limitPerSource: limitPerSource, bySource: map[string]int{}, separate: map[netip.Addr]bool{},
	}
}

// SetLimits changes the limits for new connections.
func (l *Limiter) SetLimits(limit, limitPerSource int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limit = limit
	l.limitPerSource = limitPerSource
}

// CountSeparately makes an address a source of its own, so that other hosts in its IPv6 network
// don't use up its limit. A host name has no effect.
func (l *Limiter) CountSeparately(host string) {
	a, err := netip.ParseAddr(host)
	if err != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.separate[normalize(a)] = true
}

func normalize(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

// SourceOf returns the source that a connection counts for.
func (l *Limiter) SourceOf(from net.Addr) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.source(from)
}

// source is SourceOf for a caller that holds l.mu.
func (l *Limiter) source(from net.Addr) string {
	if len(l.separate) > 0 && from != nil {
		if at, err := netip.ParseAddrPort(from.String()); err == nil && l.separate[normalize(at.Addr())] {
			return normalize(at.Addr()).String()
		}
	}
	return Source(from)
}

// Enter counts a connection until leave is called, once. The error says which limit is reached.
// Call it in the goroutine that accepts, which it paces.
func (l *Limiter) Enter(from net.Addr) (leave func(), err error) {
	if l.arrived.Add(1)%yieldEvery == 0 {
		runtime.Gosched()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	source := l.source(from)
	switch {
	case l.open >= l.limit:
		err = fmt.Errorf("%d connections are already open", l.limit)
	case l.bySource[source] >= l.limitPerSource:
		err = fmt.Errorf("%d connections from this source are already open", l.limitPerSource)
	}
	if err != nil {
		l.refused++
		return nil, err
	}
	l.open++
	l.bySource[source]++
	return func() { l.leave(source) }, nil
}

func (l *Limiter) leave(source string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	if l.bySource[source]--; l.bySource[source] == 0 {
		delete(l.bySource, source)
	}
}

// Count returns how many connections are open, and how many have been refused so far.
func (l *Limiter) Count() (open int, refused uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open, l.refused
}

// hostBits is the IPv6 prefix length that counts as one host: a host can use any address of its
// /64.
const hostBits = 64

// Source returns the source that a connection from addr counts for: the IPv4 address, or the /64
// network of an IPv6 address. Other addresses, such as those of unix sockets, are sources as they
// are.
func Source(addr net.Addr) string {
	if addr == nil {
		return ""
	}
	at, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return addr.String()
	}
	ip := normalize(at.Addr())
	if ip.Is4() {
		return ip.String()
	}
	if network, err := ip.Prefix(hostBits); err == nil && !ip.IsLinkLocalUnicast() && !ip.IsLoopback() {
		return network.String()
	}
	return ip.String()
}
