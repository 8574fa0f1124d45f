package kine

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"

	"kineshim/internal/netio/pgwire"
	"kineshim/kineshim/kinetable"
)

// relayBuffer is the size of a connection's buffers, one for each direction.
const relayBuffer = 32 << 10

// relayConn is one relayed connection.
type relayConn struct {
	relay  *relay
	client net.Conn
	from   *bufio.Reader // what kine sends
	// left is set before PostgreSQL can notice that kine has sent Terminate or closed the connection.
	// Nothing that PostgreSQL does after that is a failure.
	left atomic.Bool
	// state is the transaction state of the last ReadyForQuery, and fatal is the error with which
	// PostgreSQL terminated the connection. Both are owned by toClient.
	state byte
	fatal string
}

func newRelayConn(r *relay, client net.Conn) *relayConn {
	return &relayConn{relay: r, client: client, from: bufio.NewReaderSize(client, relayBuffer)}
}

// startup returns the connection's startup packet. It declines encryption, which a unix socket
// doesn't need. It returns false if there is nothing to relay: after a cancel request, or if the
// client has disconnected.
func (l *relayConn) startup() ([]byte, bool) {
	for {
		packet, code, err := pgwire.ReadStartup(l.from)
		if err != nil {
			return nil, false
		}
		switch code {
		case pgwire.CancelRequest:
			l.relay.log.Debug("dropped a cancel request from kine")
			return nil, false
		case pgwire.SSLRequest, pgwire.GSSRequest:
			if _, err := l.client.Write([]byte{'N'}); err != nil {
				return nil, false
			}
		default:
			// kine encodes its connection string again, with a plus sign for the space.
			return bytes.ReplaceAll(packet, []byte("read+committed"), []byte("read committed")), true
		}
	}
}

// toServer relays kine's messages until kine disconnects.
func (l *relayConn) toServer(server net.Conn) {
	defer l.left.Store(true)
	to := bufio.NewWriterSize(server, relayBuffer)
	for {
		head, body, err := readHead(l.from)
		if err != nil {
			return
		}
		if head[0] == msgTerminate {
			l.left.Store(true)
		}
		if _, err := to.Write(head[:]); err != nil {
			return
		}
		if _, err := io.CopyN(to, l.from, body); err != nil {
			return
		}
		if l.from.Buffered() == 0 {
			if err := to.Flush(); err != nil {
				return
			}
		}
	}
}

// toClient relays PostgreSQL's messages, and counts a failure before relaying it. It returns when
// the connection closes. Only then does the caller close kine's side, so a disconnect is also
// counted before kine sees it.
func (l *relayConn) toClient(server net.Conn) {
	from := bufio.NewReaderSize(server, relayBuffer)
	to := bufio.NewWriterSize(l.client, relayBuffer)
	for {
		if from.Buffered() == 0 {
			if to.Flush() != nil {
				return // kine has closed its side
			}
		}
		head, body, err := readHead(from)
		if err != nil {
			l.serverEnded(err)
			_ = to.Flush()
			return
		}
		var whole []byte
		switch head[0] {
		case msgError, msgNotice, msgReadyForQuery:
			if body > maxInspected {
				l.relay.failures.add(fmt.Sprintf("PostgreSQL sent a message %q of %d bytes", head[0], body))
				return
			}
			whole = make([]byte, body)
			if _, err := io.ReadFull(from, whole); err != nil {
				l.serverEnded(err)
				return
			}
			l.inspect(head[0], whole)
		}
		if _, err := to.Write(head[:]); err != nil {
			return
		}
		if whole != nil {
			_, err = to.Write(whole)
		} else if _, err = io.CopyN(to, &serverReader{from: from, link: l}, body); err == errServerEnded {
			return
		}
		if err != nil {
			return
		}
	}
}

// serverEnded counts PostgreSQL's disconnect as a failure, unless kine disconnected first. If
// PostgreSQL gave a reason, it reports that instead of the resulting I/O error.
func (l *relayConn) serverEnded(err error) {
	if l.left.Load() || l.relay.ctx.Err() != nil {
		return
	}
	why := l.fatal
	if why == "" {
		why = err.Error()
	}
	l.relay.failures.add("the connection to PostgreSQL closed: " + why)
}

// inspect examines an error, a notice or a ReadyForQuery from PostgreSQL.
func (l *relayConn) inspect(kind byte, body []byte) {
	if kind == msgReadyForQuery {
		if len(body) == 1 {
			l.state = body[0]
		}
		return
	}
	f, err := parseFields(body)
	if err != nil {
		l.relay.failures.add("PostgreSQL sent a malformed error: " + err.Error())
		return
	}
	if s := f.severity(); s == "FATAL" || s == "PANIC" {
		l.fatal = f.String()
	}
	switch {
	case kind == msgError && !l.harmless(f.sqlState()):
		l.relay.failures.add(f.String())
		l.relay.log.Warn("PostgreSQL rejected a statement from kine", "error", f.String())
	case l.state == 0:
		// Before the first statement, for instance a warning about an extension's unknown setting.
	case kind == msgNotice && f.severity() == "WARNING":
		// kine's statements normally cause notices at most. There is no way to know what a warning
		// means for the statement.
		l.relay.failures.add(f.String())
		l.relay.log.Warn("PostgreSQL warned about a statement from kine", "warning", f.String())
		if kinetable.LostSync(f['R'], f.message()) {
			l.relay.lostSync(f.String())
		}
	}
}

// harmless reports whether kine interprets this error correctly.
func (l *relayConn) harmless(sqlState string) bool {
	switch sqlState {
	case "23505": // unique_violation: a lost race for a revision, which kine retries
		return true
	case "40001", "40P01":
		// serialization_failure and deadlock_detected, which kine retries or reports.
		return l.state == inTransaction
	}
	return false
}

var errServerEnded = fmt.Errorf("relay: %w", io.ErrUnexpectedEOF)

// serverReader distinguishes a failed read, which it counts, from a failed write.
type serverReader struct {
	from *bufio.Reader
	link *relayConn
}

// Read reads from PostgreSQL.
func (s *serverReader) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	if err != nil {
		s.link.serverEnded(err)
		err = errServerEnded
	}
	return n, err
}

// ownedByUs reports whether a directory belongs to this process's user.
func ownedByUs(dir string) bool {
	info, err := os.Lstat(dir)
	if err != nil || !info.IsDir() {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Geteuid()
}
