package monitor

import (
	"crypto/tls"
	"net"
	"time"

	"kineshim/internal/netio/accept"
)

// withTLS returns a listener that serves both TLS and plain HTTP. Closing it closes ln, which must
// limit the number of open connections.
func withTLS(ln net.Listener, config *tls.Config) net.Listener {
	t := &tlsListener{Queue: accept.NewQueue(ln.Addr()), raw: ln, config: config}
	go t.Feed(ln, func(c net.Conn) { go t.detect(c) })
	return t
}

// tlsListener returns each connection once its first byte has arrived. http.Server does the TLS
// handshake.
type tlsListener struct {
	*accept.Queue
	raw    net.Listener
	config *tls.Config
}

func (t *tlsListener) detect(raw net.Conn) {
	_ = raw.SetReadDeadline(time.Now().Add(readTimeout)) // if it fails, so does the read
	c, isTLS, err := accept.DetectTLS(raw)
	if err != nil {
		raw.Close()
		return
	}
	_ = raw.SetReadDeadline(time.Time{})
	if isTLS {
		c = tls.Server(c, t.config)
	}
	t.Put(c)
}

// Close closes the queue and the underlying listener.
func (t *tlsListener) Close() error {
	t.Queue.Close()
	return t.raw.Close()
}
