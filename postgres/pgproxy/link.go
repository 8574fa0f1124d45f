package pgproxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/netio/pgwire"
	"kineshim/internal/netio/rawio"
)

const (
	// linkBuffer is the size of the chunks in which responses are forwarded.
	linkBuffer = 64 << 10
	// maxRecord is the largest TLS record. libpq reads 8 KB of a record at a time, which is also
	// PostgreSQL's own limit. Programs that wait on its socket themselves, as pg_basebackup and
	// walreceivers do, don't notice the rest of a larger record, and would wait forever.
	maxRecord = 8 << 10
)

// SQLSTATEs of refusals.
const (
	cannotConnectNow     = "57P03"
	diskFull             = "53100"
	invalidAuthorization = "28000"
	protocolViolation    = "08P01"
)

// link is a client's connection.
type link struct {
	relay *Relay
	// raw is the client's connection, and client is the same, or TLS on it. Only raw is ever
	// closed, because that never waits for a client that doesn't read.
	raw, client net.Conn
	// relay.mu guards these four.
	cut, restrictable, readOnly bool
	database                    string
	// use is written with relay.mu held.
	use sharedUse
	// pid is that of PostgreSQL's process; 0 before the login.
	pid atomic.Uint32
	// params are those of the startup packet; nil before it.
	params atomic.Pointer[map[string]string]

	mu      sync.Mutex // guards the fields below
	server  net.Conn
	tls     *tls.Conn // nil: not encrypted, or not yet
	records *corked   // below tls
	session Session   // nil until it has one
	closed  bool
}

// over reports whether the session in which the connection was made is over.
func (l *link) over() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.session != nil && l.session.Over()
}

// encrypted returns the client's TLS connection; nil if it has none.
func (l *link) encrypted() *tls.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tls
}

// close closes both sides. If the server's side doesn't exist yet, it is closed as soon as it does.
func (l *link) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.raw.Close()
	if l.server != nil {
		l.server.Close()
	}
}

// serve forwards the connection until it is closed.
func (l *link) serve(ctx context.Context) {
	defer l.close()
	packet, from := l.begin(ctx, bufio.NewReaderSize(l.client, linkBuffer))
	if packet == nil {
		return
	}
	session, err := l.relay.cfg.Gate.Enter()
	if err != nil {
		l.refuse(cannotConnectNow, "kineshim: "+err.Error(),
			"Connect to the virtual address, or to the node that is the primary.")
		return
	}
	if !l.encryptedOrExempt(ctx) {
		return
	}
	if packet, err = l.restrict(packet); err != nil {
		l.refuse(sqlStateOf(err), "kineshim: "+err.Error(), "Run shimctl status on a server.")
		return
	}
	if err := l.awaitDatabase(ctx); err != nil {
		l.refuse(cannotConnectNow, "kineshim: "+err.Error(), "Try again later; shimctl status on a server has details.")
		return
	}
	d := net.Dialer{Timeout: dialWithin}
	server, err := rawio.Dialer(d.DialContext)(ctx, "unix", l.relay.cfg.Socket)
	if err != nil {
		l.refuse(cannotConnectNow, "kineshim: can't reach PostgreSQL", "")
		if !errors.Is(err, fs.ErrNotExist) { // it is stopped, as in a switchover, which the agent logs
			l.relay.warnLimited("can't reach PostgreSQL on its socket", "error", err)
		}
		return
	}
	l.mu.Lock()
	l.server, l.session = server, session
	closed := l.closed
	l.mu.Unlock()
	if closed || session.Over() {
		server.Close()
		return
	}
	if _, err := server.Write(packet); err != nil {
		return
	}
	clientGone := make(chan struct{})
	go func() {
		defer close(clientGone)
		defer l.close()
		_, _ = io.Copy(pausingWriter{ctx, server, l.relay.cfg.Pause}, from) // whatever the reason, the connection ends
		if l.relay.cfg.Linger > 0 {
			_, _ = io.Copy(io.Discard, from) // if PostgreSQL has closed, wait for the client
		}
	}()
	l.answer(ctx, server, session)
	select {
	case <-clientGone:
	case <-time.After(l.relay.cfg.Linger):
	}
	l.close()
	<-clientGone
}

// pausingWriter calls pause, unless that is nil, before each write.
type pausingWriter struct {
	ctx   context.Context
	to    io.Writer
	pause func(context.Context)
}

func (w pausingWriter) Write(b []byte) (int, error) {
	if w.pause != nil && len(b) > 0 {
		w.pause(w.ctx)
	}
	return w.to.Write(b)
}

// begin reads the startup packet, and returns the reader for the rest. nil: there is nothing to
// forward, and the client has received an error.
func (l *link) begin(ctx context.Context, from *bufio.Reader) ([]byte, *bufio.Reader) {
	l.setKeepAlive(keepAlive)
	_ = l.raw.SetDeadline(time.Now().Add(beginWithin)) // fails only on a closed connection
	offered := l.relay.access.Load().tls
	if offered != nil && isDirect(from) {
		if from = l.encrypt(ctx, buffered{l.client, from}, offered); from == nil {
			return nil, nil
		}
		if l.encrypted().ConnectionState().NegotiatedProtocol != alpn {
			l.relay.refused(l.raw.RemoteAddr(), errors.New("unexpected TLS handshake, not for PostgreSQL"))
			return nil, nil
		}
	}
	for range 3 { // GSS, TLS, and then the startup packet itself
		packet, code, err := pgwire.ReadStartup(from)
		if err != nil {
			return nil, nil
		}
		switch code {
		case pgwire.CancelRequest:
			l.relay.log.Debug("dropped a cancel request", "client", l.client.RemoteAddr())
			return nil, nil
		case pgwire.SSLRequest, pgwire.GSSRequest:
			// Data sent before the response are not encrypted, but would be treated as if they were.
			if from.Buffered() > 0 {
				return nil, nil
			}
			answer := byte('N')
			if code == pgwire.SSLRequest && offered != nil && l.encrypted() == nil {
				answer = 'S'
			}
			if _, err := l.client.Write([]byte{answer}); err != nil {
				return nil, nil
			}
			if answer == 'S' {
				if from = l.encrypt(ctx, l.client, offered); from == nil {
					return nil, nil
				}
			}
			continue
		}
		if !l.admitted(packet) {
			return nil, nil
		}
		_ = l.raw.SetDeadline(time.Time{}) // fails only on a closed connection
		return packet, from
	}
	l.refuse(protocolViolation, "kineshim: too many requests for encryption", "")
	return nil, nil
}

// admitted reports whether the startup packet's client may connect. If not, it has received an
// error.
func (l *link) admitted(packet []byte) bool {
	params, err := pgwire.Parameters(packet)
	if err != nil {
		l.refuse(protocolViolation, "kineshim: "+err.Error(), "")
		return false
	}
	l.params.Store(&params) // before the check, so that a concurrent Update can't miss it
	err = l.checkAccess()
	if err != nil {
		l.relay.refused(l.client.RemoteAddr(), err)
		l.refuse(invalidAuthorization, "kineshim: "+err.Error(), l.relay.hint(err))
	}
	return err == nil
}

// encrypt does the TLS handshake with the client, and returns the reader to use from then on; nil:
// it failed.
func (l *link) encrypt(ctx context.Context, conn net.Conn, offered *tls.Config) *bufio.Reader {
	l.allowSlowHandshake()
	records := &corked{Conn: conn}
	c := tls.Server(records, namingProtocol(offered))
	if err := c.HandshakeContext(ctx); err != nil {
		l.relay.refused(l.raw.RemoteAddr(), fmt.Errorf("TLS: %w", err))
		return nil
	}
	l.client = c
	l.mu.Lock()
	l.tls, l.records = c, records
	l.mu.Unlock()
	return bufio.NewReaderSize(c, linkBuffer)
}

// refuse sends the client an error.
func (l *link) refuse(sqlState, message, hint string) {
	_ = l.client.SetWriteDeadline(time.Now().Add(refuseWithin)) // fails only on a closed connection
	_, _ = l.client.Write(pgwire.Fatal(sqlState, message, hint))
}

// answer forwards what PostgreSQL sends. It checks the session after reading each chunk and before
// the client gets it.
func (l *link) answer(ctx context.Context, server net.Conn, session Session) {
	write := func(b []byte) error { _, err := l.client.Write(b); return err }
	if c := l.encrypted(); c != nil {
		write = func(b []byte) error { return l.records.writeRecords(c, b) }
	}
	buf := make([]byte, linkBuffer)
	var watch commitWatcher
	for {
		n, err := server.Read(buf)
		if n > 0 {
			if l.relay.cfg.Committed != nil && watch.early(buf[:n]) && !l.settled(ctx, session) {
				return
			}
			l.pid.Store(watch.pid)
			l.noteUse(watch.use)
			if session.Check() != nil && !l.hold(ctx, session) {
				return
			}
			if write(buf[:n]) != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// hold waits until the session is valid again.
func (l *link) hold(ctx context.Context, session Session) bool {
	ctx, cancel := context.WithTimeout(ctx, holdFor)
	defer cancel()
	return session.Wait(ctx) == nil
}
