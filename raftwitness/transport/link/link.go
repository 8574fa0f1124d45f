// Package link carries streams in both directions over one connection, with hashicorp/yamux. A data
// node opens that connection, so that a witness can call it through a router that admits nothing.
package link

import (
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/yamux"
)

const (
	// pingEvery is how often the dialing end tests the link, which also keeps a router's mapping.
	pingEvery = 2 * time.Second
	// pingTimeout allows for two lost packets on a slow network.
	pingTimeout = 3 * time.Second
	// MaxSilence is how long either end keeps a link on which nothing arrives.
	MaxSilence = pingEvery + pingTimeout
	// maxStreams limits the open streams. A witness that leads needs about ten.
	maxStreams = 64
	// window is how much a stream may receive before it is read. It is the smallest that yamux allows.
	window = 256 << 10
)

var errTooManyStreams = fmt.Errorf("the link has %d open streams", maxStreams)

// Link is one end of a link. It ends when its connection is closed.
type Link struct {
	conn    net.Conn
	session *yamux.Session
}

// New starts a link on an established connection. dialed is true at the end that has opened it.
func New(conn net.Conn, dialed bool) (*Link, error) {
	cfg := &yamux.Config{
		AcceptBacklog: maxStreams, MaxStreamWindowSize: window, LogOutput: io.Discard,
		EnableKeepAlive: dialed, KeepAliveInterval: pingEvery, ConnectionWriteTimeout: pingTimeout,
		StreamCloseTimeout: MaxSilence,
	}
	start := yamux.Server
	if dialed {
		start = yamux.Client
	}

	conn.SetDeadline(time.Time{})
	session, err := start(&wholeFrames{Conn: conn}, cfg)
	if err != nil {
		return nil, fmt.Errorf("start the link: %w", err)
	}
	return &Link{conn, session}, nil
}

// Conn returns the connection that carries the link.
func (l *Link) Conn() net.Conn { return l.conn }

// Open opens a stream, without waiting for the other end. The caller must write before it reads.
func (l *Link) Open() (*Stream, error) {
	if l.session.NumStreams() >= maxStreams { // yamux would block
		return nil, errTooManyStreams
	}

	s, err := l.session.OpenStream()
	if err != nil {
		return nil, fmt.Errorf("open a stream on the link: %w", err)
	}
	return &Stream{Conn: s, Link: l}, nil
}

// Serve passes the streams that the other end opens to handle, concurrently. When the link ends, it
// calls ended, waits for the handlers, and returns the cause.
func (l *Link) Serve(handle func(*Stream), ended func()) error {
	var handlers sync.WaitGroup
	defer handlers.Wait()
	defer ended()
	defer l.session.Close()

	for {
		s, err := l.session.AcceptStream()
		if err != nil {
			return err
		}
		if l.session.NumStreams() > 2*maxStreams { // the other end ignores the limit
			return errTooManyStreams
		}
		handlers.Go(func() { handle(&Stream{Conn: s, Link: l}) })
	}
}
