package apibalancer

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"sync"
	"time"
)

// server is one API server and the connections to it.
type server struct {
	addr    string
	connect DialFunc
	client  *http.Client
	log     *slog.Logger

	mu     sync.Mutex // guards the fields below
	health health
	// datastore and fewerWatches are the results of compareWatches.
	datastore    health
	fewerWatches bool
	here         bool
	wasReady     bool                  // it has passed a check
	ip           netip.Addr            // at which it last answered a check
	open         map[net.Conn]net.Conn // from the client's connection to the server's
	closed       bool                  // no more connections are added
}

// rank is how well a server works, best first.
type rank int

const (
	complete rank = iota
	incomplete
	noDatastore
	notReady
)

// health is the result of recent checks.
type health struct {
	bad bool
	// streak is how many checks in a row have contradicted bad.
	streak int
	badAt  time.Time
	why    string
}

// note adds a check's result, and reports whether the server has become good or bad.
func (h *health) note(now time.Time, err error) bool {
	if (err != nil) == h.bad {
		h.streak = 0
		if err != nil {
			h.why = err.Error()
		}
		return false
	}
	h.streak++
	if bound := map[bool]int{false: fall, true: rise}[h.bad]; h.streak < bound {
		return false
	}
	h.bad, h.streak, h.badAt, h.why = !h.bad, 0, now, ""
	if err != nil {
		h.why = err.Error()
	}
	return true
}

func (h *health) badFor(now time.Time, d time.Duration) bool { return h.bad && now.Sub(h.badAt) >= d }

func newServer(addr string, conf *tls.Config, connect DialFunc, log *slog.Logger) *server {
	if connect == nil {
		connect = func(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", address)
		}
	}
	if conf == nil {
		conf = &tls.Config{InsecureSkipVerify: true}
	}
	return &server{
		addr: addr, connect: connect, log: log.With("server", addr), open: map[net.Conn]net.Conn{},
		client: &http.Client{
			Timeout: checkTimeout,
			// A new connection for each check, because connecting is part of the check. No proxy from the
			// environment.
			Transport: &http.Transport{
				TLSClientConfig: conf, DisableKeepAlives: true, TLSHandshakeTimeout: checkTimeout,
				DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
					return connect(ctx, &net.Dialer{Timeout: checkTimeout}, address)
				},
			},
		},
	}
}

// watch checks the server until ctx is done.
func (s *server) watch(ctx context.Context, otherGood func(*server) bool) {
	t := time.NewTicker(checkEvery)
	defer t.Stop()
	for {
		s.look(ctx)
		s.drain(time.Now(), otherGood)
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

func (s *server) look(ctx context.Context) {
	err := s.check(ctx)
	if ctx.Err() != nil {
		return
	}
	here := isLocal(s.addr)
	s.mu.Lock()
	s.here = here
	changed := s.health.note(time.Now(), err)
	s.wasReady = s.wasReady || err == nil
	bad, wasReady := s.health.bad, s.wasReady
	s.mu.Unlock()
	switch {
	case changed && bad && !wasReady: // it starts after kineshim
		s.log.Info("the API server is not ready yet", "error", err)
	case changed && bad:
		s.log.Warn("the API server is not ready", "error", err)
	case changed:
		s.log.Info("the API server is ready")
	}
}

// check returns nil if the server is ready. One that requires authentication (401, 403) is up and
// counts as ready, since k3s refuses anonymous requests.
func (s *server) check(ctx context.Context) error {
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		if tcp, ok := c.Conn.RemoteAddr().(*net.TCPAddr); ok {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.ip = tcp.AddrPort().Addr().Unmap()
		}
	}})
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+s.addr+"/readyz", nil)
	if err != nil {
		return err
	}
	resp, err := s.client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, 64<<10) // the body is only informational
	switch resp.StatusCode {
	case http.StatusOK, http.StatusUnauthorized, http.StatusForbidden:
		return nil
	}
	return fmt.Errorf("/readyz returned %s", resp.Status)
}

// drain closes the connections to a server that has been bad for long enough, if another server is
// good.
func (s *server) drain(now time.Time, otherGood func(*server) bool) {
	s.mu.Lock()
	due := (s.health.badFor(now, drainFor) || s.datastore.badFor(now, drainFor)) && len(s.open) > 0
	n := len(s.open)
	s.mu.Unlock()
	if due && otherGood(s) {
		s.log.Info("closed connections to the API server that isn't ready", "connections", n)
		s.cutOpen()
	}
}

func (s *server) good() bool { return s.rank() < noDatastore }

func (s *server) rank() rank {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.health.bad:
		return notReady
	case s.datastore.bad:
		return noDatastore
	case s.fewerWatches:
		return incomplete
	}
	return complete
}

func (s *server) address() netip.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ip
}

func (s *server) local() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.here
}

func (s *server) hasBeenReady() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wasReady
}

// dial connects to the server. A failure counts as a failed check, so that clients don't have to
// wait for it repeatedly.
func (s *server) dial(ctx context.Context) (net.Conn, error) {
	d := net.Dialer{Timeout: dialTimeout, KeepAliveConfig: keepAliveConfig}
	conn, err := s.connect(ctx, &d, s.addr)
	if err != nil && ctx.Err() == nil {
		s.mu.Lock()
		changed := !s.health.bad && s.health.note(time.Now(), err)
		s.mu.Unlock()
		if changed && s.hasBeenReady() {
			s.log.Warn("can't reach the API server", "error", err)
		}
	}
	return conn, err
}

// keepAliveConfig is for both ends.
var keepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3}

// add registers the connection; false if the server accepts no more.
func (s *server) add(client, upstream net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.open[client] = upstream
	return true
}

func (s *server) remove(client net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, client)
}

// cut closes one connection, which its pipe then removes.
func (s *server) cut(client net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if up := s.open[client]; up != nil {
		up.Close()
	}
	client.Close()
}

// cutOpen closes all connections.
func (s *server) cutOpen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, up := range s.open {
		c.Close()
		up.Close()
	}
}

// cutAll closes all connections, including later ones.
func (s *server) cutAll() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cutOpen()
}

// isLocal reports whether an address is on this machine. A name counts as remote, because it would
// have to be resolved repeatedly.
func isLocal(hostPort string) bool {
	host, _, err := net.SplitHostPort(hostPort)
	a, perr := netip.ParseAddr(host)
	if err != nil || perr != nil {
		return host == "localhost"
	}
	if a.IsLoopback() {
		return true
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	for _, i := range all {
		if p, err := netip.ParsePrefix(i.String()); err == nil && p.Addr().Unmap() == a.Unmap() {
			return true
		}
	}
	return false
}
