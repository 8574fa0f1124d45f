package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"kineshim/internal/netio/accept"
	"kineshim/internal/netio/mss"
	"kineshim/internal/netio/rawio"
)

// Listener is one port that the voters of several clusters share. Each hello names its cluster.
type Listener struct {
	ln         net.Listener
	handshakes *handshakes
	refused    *refusedLog
	wg         sync.WaitGroup

	mu             sync.Mutex // guards the fields below
	groups         map[string]*Group
	extraProtocols []extraProtocol
	// changed is when the port was opened, or a voter on it stopped.
	changed time.Time
}

// keepAlive detects a dead peer within seconds; until then, an incomplete transfer would block this
// voter.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3}

// Listen opens a data node's port, host:port.
func Listen(ctx context.Context, address string) (net.Listener, error) {
	c := net.ListenConfig{KeepAliveConfig: keepAlive}
	return c.Listen(ctx, "tcp", address)
}

// ListenAsWitness is Listen with small segments, which servers before 0.7.0 don't ask for. A
// server's port keeps full segments, so that doctor can test the path that the WAL takes.
func ListenAsWitness(ctx context.Context, address string) (net.Listener, error) {
	c := net.ListenConfig{KeepAliveConfig: keepAlive, Control: mss.Limit}
	c.SetMultipathTCP(false) // Go's default for listeners, with which most kernels refuse the limit
	return c.Listen(ctx, "tcp", address)
}

// NewListener serves ln until Close.
func NewListener(ln net.Listener, log *slog.Logger) *Listener {
	l := &Listener{
		ln: rawio.Listener(ln), groups: map[string]*Group{}, handshakes: newHandshakes(),
		refused: newRefusedLog(log), changed: time.Now(),
	}
	l.wg.Go(l.run)
	return l
}

// Addr is the address of the port.
func (l *Listener) Addr() net.Addr { return l.ln.Addr() }

// Greeting returns how many connections haven't sent their hello yet, and how many were closed
// because there were too many of them.
func (l *Listener) Greeting() (open int, refused uint64) { return l.handshakes.Count() }

// Know gives a host of the cluster its own limit of handshakes, apart from its IPv6 network's.
func (l *Listener) Know(host string) { l.handshakes.CountSeparately(host) }

// Close closes the port and waits for its goroutines. The owners of the groups close those.
func (l *Listener) Close() error {
	err := l.ln.Close()
	l.wg.Wait()
	return err
}

// run accepts connections until the port is closed.
func (l *Listener) run() {
	retry := func(err error) bool {
		if errors.Is(err, net.ErrClosed) {
			return false
		}
		l.refused.acceptFailed(err)
		return true
	}
	_ = accept.Loop{Handle: l.handle, OnError: retry}.Run(context.Background(), l.ln) // net.ErrClosed
}

func (l *Listener) handle(c net.Conn) {
	pending, err := l.handshakes.begin(c)
	if err != nil {
		c.Close()
		l.refused.connection(c.RemoteAddr(), fmt.Errorf("before its hello: %w", err))
		return
	}
	l.wg.Go(func() {
		defer l.handshakes.end(pending)
		if err := l.handshake(pending); err != nil {
			l.refuse(c, err)
		}
	})
}

func (l *Listener) refuse(c net.Conn, why error) {
	if !l.isTransient(why) {
		l.refused.connection(c.RemoteAddr(), why)
	}
	c.Close()
}

// voterGrace is how long the port may be open before a voter has read its log, or after it has
// stopped. The other members keep calling.
const voterGrace = 10 * time.Second

// ErrStarting means that a voter is still reading what it has on disk.
var ErrStarting = errors.New("this voter is starting")

// errUnknownCluster ends the error about a cluster without a voter on this port.
var errUnknownCluster = errors.New("is not known here")

// isTransient reports whether the error only means that a voter is starting or stopping.
func (l *Listener) isTransient(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Is(err, ErrStarting) || errors.Is(err, errUnknownCluster) && time.Since(l.changed) < voterGrace
}

// handshake authenticates a new connection, and answers it.
func (l *Listener) handshake(pending *handshake) error {
	pending.conn.SetDeadline(time.Now().Add(helloTimeout))
	ctx, cancel := context.WithTimeout(context.Background(), helloTimeout)
	defer cancel()
	c, err := l.secure(ctx, pending.conn)
	if err != nil || c == nil {
		return err
	}
	if _, authenticated := tlsOf(c); authenticated {
		l.handshakes.authenticated(pending)
	}
	return l.answer(c)
}

// answer reads the hello, answers it, and gives the connection to the group if it stays open.
func (l *Listener) answer(c net.Conn) error {
	var h hello
	if err := readFrame(c, &h); err != nil {
		return err
	}
	call := Call{From: h.From, To: h.To, Source: c.RemoteAddr(), Promise: h.Promise, Claim: h.Claim, Message: h.message()}
	g, err := l.admit(c, h.Cluster, &call)
	var r Reply
	if err == nil {
		r, err = g.act(c, call)
	}
	if werr := writeFrame(c, g.reply(call, r, err)); err == nil {
		err = werr
	}
	if err != nil {
		return err
	}
	if r.Link {
		// It exits when the group is closed, at the latest. The data node logs why a link has ended.
		go g.serveLink(c, call.From, call.Claim)
		return nil
	}
	if r.HasReport {
		defer c.Close()
		return writePayload(c, r.Report)
	}
	if r.Settings {
		defer c.Close()
		return g.answerSettings(c, call.From)
	}
	if _, ok := call.Message.(Connect); !ok {
		return c.Close()
	}
	c.SetDeadline(time.Time{})
	return g.take(c, call.From, call.Claim)
}

// admit finds the cluster's group and has it check the caller. It returns no group if the caller
// isn't who it says, so that strangers learn nothing about the cluster.
func (l *Listener) admit(c net.Conn, cluster string, call *Call) (*Group, error) {
	l.mu.Lock()
	g := l.groups[cluster]
	l.mu.Unlock()
	if g == nil {
		return nil, fmt.Errorf("cluster %q %w", cluster, errUnknownCluster)
	}
	var err error
	if call.Role, err = g.authenticate(c, call.From); err != nil {
		return nil, err
	}
	return g, g.check(*call)
}
