// Package memnet is a network in memory, for tests in virtual time. It waits only for time and
// channels, so it works in a testing/synctest bubble. Addresses are the names of nodes.
package memnet

import (
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"time"
)

// Network has connections that keep the order of messages and delay them. If one direction is cut,
// it keeps what is sent, as TCP does, and delivers it when the link heals, if the connection is still
// open. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex // guards the fields below
	rng       *rand.Rand
	listeners map[string]*memListener
	cut       map[[2]string]bool // from, to
	// refused has the directions in which no connection can be opened.
	refused map[[2]string]bool
	// far has the nodes behind a slow link.
	far map[string]FarLink
	// slow is the longest delay of a message.
	slow time.Duration
	// changed is closed when a direction is cut or heals.
	changed chan struct{}
	open    map[*memConn]struct{}
}

// New returns a network whose messages take up to a millisecond.
func New(seed uint64) *Network {
	return &Network{rng: rand.New(rand.NewPCG(seed, 3)), listeners: map[string]*memListener{},
		cut: map[[2]string]bool{}, slow: time.Millisecond,
		changed: make(chan struct{}), open: map[*memConn]struct{}{},
		refused: map[[2]string]bool{}, far: map[string]FarLink{}}
}

// SetCut cuts or heals one direction.
func (n *Network) SetCut(from, to string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]string{from, to}] = cut
	close(n.changed)
	n.changed = make(chan struct{})
}

// SetRefused makes new connections in one direction fail, as a firewall does. That includes dials
// that are still waiting for a cut link.
func (n *Network) SetRefused(from, to string, refused bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refused[[2]string{from, to}] = refused
}

// FarLink is a link with a long round trip that loses a share of its packets.
type FarLink struct {
	RoundTrip time.Duration
	Loss      float64
}

// SetFar puts a node behind a slow link; the zero FarLink ends that.
func (n *Network) SetFar(node string, l FarLink) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.far[node] = l
}

// travel is how long a packet takes over far links. TCP retransmits a lost one after a round trip
// and the given margin, and doubles that for each further loss. n.mu is held.
func (n *Network) travel(from, to string, margin time.Duration) (d time.Duration) {
	for _, l := range []FarLink{n.far[from], n.far[to]} {
		d += l.RoundTrip / 2
		for timeout := l.RoundTrip + margin; l.Loss > 0 && n.rng.Float64() < l.Loss; timeout *= 2 {
			d += timeout
		}
	}
	return d
}

// SetMaxDelay sets the longest delay of a message.
func (n *Network) SetMaxDelay(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.slow = d
}

// Crash closes all connections of a node. If mute, the other ends don't notice, as when a machine
// loses power.
func (n *Network) Crash(node string, mute bool) {
	n.mu.Lock()
	var ends []*memConn
	for c := range n.open {
		if c.from == node {
			ends = append(ends, c)
		}
	}
	n.mu.Unlock()
	for _, c := range ends {
		c.shut(!mute)
	}
}

// Forget silently discards whatever one node sends to another on their current connections, as a router
// does that has lost its mappings. Both ends stay open, and new connections work.
func (n *Network) Forget(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for c := range n.open {
		if c.from == to && c.to == from {
			c.deaf = true
		}
	}
}

// memAddr is the name of a node.
type memAddr string

func (memAddr) Network() string  { return "memory" }
func (a memAddr) String() string { return string(a) }

type memListener struct {
	net  *Network
	node string
	// conns has been accepted by the kernel.
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

// Listen opens the node's port.
func (n *Network) Listen(node string) net.Listener {
	l := &memListener{net: n, node: node, conns: make(chan net.Conn, 64), done: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[node] = l
	return l
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *memListener) Close() error {
	l.once.Do(func() { close(l.done) })
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.net.listeners[l.node] == l {
		delete(l.net.listeners, l.node)
	}
	return nil
}

func (l *memListener) Addr() net.Addr { return memAddr(l.node) }

// Dialer returns a function that connects from the node.
func (n *Network) Dialer(from string) func(string, time.Duration) (net.Conn, error) {
	return func(to string, timeout time.Duration) (net.Conn, error) {
		end := time.Now().Add(timeout)
		const synMargin, dataMargin = 700 * time.Millisecond, 200 * time.Millisecond
		n.mu.Lock()
		handshakes := n.travel(from, to, synMargin) + n.travel(to, from, synMargin) + // TCP
			n.travel(from, to, dataMargin) + n.travel(to, from, dataMargin) // TLS
		n.mu.Unlock()
		if time.Sleep(min(handshakes, timeout)); handshakes > timeout {
			return nil, os.ErrDeadlineExceeded
		}
		for {
			n.mu.Lock()
			l, cut, changed := n.listeners[to], n.cut[[2]string{from, to}] || n.cut[[2]string{to, from}], n.changed
			refused := n.refused[[2]string{from, to}]
			n.mu.Unlock()
			if !cut {
				if l == nil || refused {
					return nil, errors.New("connection refused")
				}
				near, far := n.pair(from, to)
				select {
				case l.conns <- far:
					return near, nil
				default:
					return nil, errors.New("connection refused: backlog")
				}
			}
			if !waitFor(changed, end) {
				return nil, os.ErrDeadlineExceeded
			}
		}
	}
}

// waitFor reports whether c is ready before the time.
func waitFor(c <-chan struct{}, end time.Time) bool {
	t := time.NewTimer(time.Until(end))
	defer t.Stop()
	select {
	case <-c:
		return true
	case <-t.C:
		return false
	}
}

// memConn is one end of a connection: what it receives waits in in.
type memConn struct {
	net      *Network
	from, to string // this end and the other one
	peer     *memConn
	// deaf: nothing arrives anymore. net.mu guards it.
	deaf bool

	mu       sync.Mutex // guards the fields below
	in       []packet
	eof      bool // after in
	closed   bool
	deadline time.Time
	// news gets a value when one of them has changed.
	news chan struct{}
}

type packet struct {
	data []byte
	at   time.Time
}

func (n *Network) pair(from, to string) (near, far *memConn) {
	near = &memConn{net: n, from: from, to: to, news: make(chan struct{}, 1)}
	far = &memConn{net: n, from: to, to: from, news: make(chan struct{}, 1), peer: near}
	near.peer = far
	n.mu.Lock()
	defer n.mu.Unlock()
	n.open[near], n.open[far] = struct{}{}, struct{}{}
	return near, far
}

func (c *memConn) poke() {
	select {
	case c.news <- struct{}{}:
	default:
	}
}

func (c *memConn) Read(b []byte) (int, error) {
	for {
		c.net.mu.Lock()
		cut, changed := c.deaf || c.net.cut[[2]string{c.to, c.from}], c.net.changed
		c.net.mu.Unlock()
		c.mu.Lock()
		now := time.Now()
		end := now.Add(time.Hour)
		switch {
		case c.closed:
			c.mu.Unlock()
			return 0, net.ErrClosed
		case len(c.in) > 0 && !cut && !c.in[0].at.After(now):
			k := copy(b, c.in[0].data)
			if c.in[0].data = c.in[0].data[k:]; len(c.in[0].data) == 0 {
				c.in = c.in[1:]
			}
			c.mu.Unlock()
			return k, nil
		case len(c.in) == 0 && c.eof && !cut:
			c.mu.Unlock()
			return 0, io.EOF
		case !c.deadline.IsZero() && !now.Before(c.deadline):
			c.mu.Unlock()
			return 0, os.ErrDeadlineExceeded
		}
		if len(c.in) > 0 && !cut {
			end = c.in[0].at
		}
		if !c.deadline.IsZero() && c.deadline.Before(end) {
			end = c.deadline
		}
		c.mu.Unlock()
		t := time.NewTimer(time.Until(end))
		select {
		case <-t.C:
		case <-c.news:
		case <-changed:
		}
		t.Stop()
	}
}

func (c *memConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	closed := c.closed || c.eof && len(c.in) == 0
	c.mu.Unlock()
	if closed {
		return 0, net.ErrClosed
	}
	c.net.mu.Lock()
	at := time.Now().Add(time.Duration(c.net.rng.Int64N(int64(c.net.slow))))
	at = at.Add(c.net.travel(c.from, c.to, 200*time.Millisecond))
	c.net.mu.Unlock()
	p := c.peer
	p.mu.Lock()
	if n := len(p.in); n > 0 && p.in[n-1].at.After(at) {
		at = p.in[n-1].at // in order
	}
	p.in = append(p.in, packet{append([]byte(nil), b...), at})
	p.mu.Unlock()
	p.poke()
	return len(b), nil
}

func (c *memConn) Close() error {
	c.shut(true)
	return nil
}

// shut closes this end. If tell, the other end notices.
func (c *memConn) shut(tell bool) {
	c.net.mu.Lock()
	delete(c.net.open, c)
	c.net.mu.Unlock()
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.poke()
	if tell {
		p := c.peer
		p.mu.Lock()
		p.eof = true
		p.mu.Unlock()
		p.poke()
	}
}

func (c *memConn) LocalAddr() net.Addr  { return memAddr(c.from) }
func (c *memConn) RemoteAddr() net.Addr { return memAddr(c.to) }

func (c *memConn) SetDeadline(t time.Time) error {
	c.mu.Lock()
	c.deadline = t
	c.mu.Unlock()
	c.poke()
	return nil
}

func (c *memConn) SetReadDeadline(t time.Time) error { return c.SetDeadline(t) }
func (c *memConn) SetWriteDeadline(time.Time) error  { return nil } // nothing waits to write
