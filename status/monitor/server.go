package monitor

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// maxConnections is far more than one node's load balancers and Prometheus servers need.
	// Further connections wait in the kernel's queue.
	maxConnections = 128
	// maxHeaderBytes allows for a browser's cookies from other services on the same host.
	maxHeaderBytes = 16 << 10
	// Slow or silent clients can't use up the connections.
	readTimeout, writeTimeout, idleTimeout = 5 * time.Second, 10 * time.Second, time.Minute
	// shutdownTimeout is how long responses in progress get at shutdown.
	shutdownTimeout = time.Second
)

// Serve serves ln until ctx is canceled, and closes it. With a config, clients may also speak TLS.
func Serve(ctx context.Context, ln net.Listener, config *tls.Config, h http.Handler, log *slog.Logger) error {
	s := &http.Server{
		Handler: h, ReadTimeout: readTimeout, WriteTimeout: writeTimeout,
		IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	ln = limited(ln)
	if config != nil {
		ln = withTLS(ln, config) // http.Server must see the tls.Conn
	}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ln) }() // returns after Shutdown or Close
	select {
	case err := <-ended:
		return fmt.Errorf("http_listen: %w", err)
	case <-ctx.Done():
	}
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	err := s.Shutdown(end)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.Close()
	}
	<-ended
	return err
}

// limitedListener limits the number of open connections to the capacity of slots.
type limitedListener struct {
	net.Listener
	slots  chan struct{}
	closed chan struct{}
	once   sync.Once
}

func limited(ln net.Listener) net.Listener {
	return &limitedListener{Listener: ln, slots: make(chan struct{}, maxConnections), closed: make(chan struct{})}
}

// Accept waits for a free slot first.
func (l *limitedListener) Accept() (net.Conn, error) {
	select {
	case l.slots <- struct{}{}:
	case <-l.closed:
		return nil, net.ErrClosed
	}
	c, err := l.Listener.Accept()
	if err != nil {
		<-l.slots
		return nil, err
	}
	return &limitedConn{Conn: c, slots: l.slots}, nil
}

// Close also unblocks an Accept that waits for a slot.
func (l *limitedListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

type limitedConn struct {
	net.Conn
	slots chan struct{}
	once  sync.Once
}

// Close frees the slot.
func (c *limitedConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() { <-c.slots })
	return err
}
