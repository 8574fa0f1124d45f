// Package apibalancer forwards TCP connections to one of several Kubernetes API servers that are
// ready and connected to their datastore, and prefers the one on this machine.
package apibalancer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"kineshim/internal/netio/accept"
	"kineshim/internal/netio/connlimit"
	"kineshim/internal/process/loglimit"
)

// Config is what a Balancer needs.
type Config struct {
	// Servers are the API servers, as host:port. One with an address of this machine is preferred.
	Servers []string
	// TLS is for the health checks only, since connections are forwarded as they are. Nil: the
	// server's certificate isn't verified. Any process at the address then counts as the server, as it
	// does for forwarded connections anyway.
	TLS *tls.Config
	// MaxConnections limits the concurrent connections, of which a single address gets three quarters.
	// Further ones are closed immediately.
	MaxConnections int
	// Dial connects to a server, whose host may be a name; nil: with the system's resolver.
	Dial DialFunc
	// Watches returns how many watch streams the datastore has from each of these machines, or
	// Unknown. It is called once a second; nil: the servers are assumed to have a datastore.
	Watches func(ctx context.Context, servers []netip.Addr) []int
	Log     *slog.Logger
}

// DialFunc opens a TCP connection to host:port with the given dialer.
type DialFunc func(ctx context.Context, d *net.Dialer, address string) (net.Conn, error)

const (
	// checkEvery and checkTimeout: a hanging server is found within fall checks. /readyz queries
	// etcd, which may take seconds during a failover.
	checkEvery, checkTimeout = time.Second, 3 * time.Second
	// fall and rise are how many checks in a row make a server bad, or good again, so that one slow
	// response moves no clients.
	fall, rise = 3, 2
	// drainFor is how long connections to a server that has become bad continue if another one is
	// good. After that they are closed, and the clients reconnect to the good one.
	drainFor = 10 * time.Second
	// dialTimeout limits an attempt to connect to one server, after which the next one is tried.
	dialTimeout = time.Second
	// halfClosedFor is how long a connection continues when one side has closed its half, because
	// the other one may still be answering.
	halfClosedFor = time.Minute
	// keepAlive detects a machine that died silently within three intervals.
	keepAlive = 10 * time.Second
)

// Balancer serves listeners. Create it with New, then call Run once.
type Balancer struct {
	cfg      Config
	log      *slog.Logger
	servers  []*server
	limiter  *connlimit.Limiter
	logLimit *loglimit.Limiter

	mu   sync.Mutex // guards next
	next int        // which of the equally good servers is tried first
}

// New checks the configuration and starts nothing.
func New(cfg Config) (*Balancer, error) {
	if len(cfg.Servers) == 0 || cfg.MaxConnections < 1 || cfg.Log == nil {
		return nil, errors.New("balancer: servers, a connection limit and a log are required")
	}
	b := &Balancer{
		cfg: cfg, log: cfg.Log, logLimit: loglimit.New(loglimit.EveryMinute),
		limiter: connlimit.New(cfg.MaxConnections, cfg.MaxConnections-cfg.MaxConnections/4),
	}
	for _, addr := range cfg.Servers {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return nil, fmt.Errorf("balancer: %w", err)
		}
		b.servers = append(b.servers, newServer(addr, cfg.TLS, cfg.Dial, cfg.Log))
	}
	return b, nil
}

// Run serves the listeners until ctx is done. Then it closes them and all connections, and returns
// nil when its goroutines have exited.
func (b *Balancer) Run(ctx context.Context, lns []net.Listener) error {
	var all sync.WaitGroup
	defer all.Wait()
	for _, s := range b.servers {
		all.Go(func() { s.watch(ctx, b.otherGood) })
	}
	if b.cfg.Watches != nil {
		all.Go(func() { b.watchDatastore(ctx) })
	}
	for _, ln := range lns {
		all.Go(func() { b.accept(ctx, ln, &all) })
	}
	<-ctx.Done()
	for _, ln := range lns {
		ln.Close()
	}
	for _, s := range b.servers {
		s.cutAll()
	}
	return nil
}

// otherGood reports whether a server other than the given one is good.
func (b *Balancer) otherGood(than *server) bool {
	for _, s := range b.servers {
		if s != than && s.good() {
			return true
		}
	}
	return false
}

func (b *Balancer) accept(ctx context.Context, ln net.Listener, all *sync.WaitGroup) {
	handle := func(conn net.Conn) {
		leave, err := b.limiter.Enter(conn.RemoteAddr())
		if err != nil {
			conn.Close()
			b.warnLimited("refusing connections to the API servers: there are too many", "client", conn.RemoteAddr(), "why", err)
			return
		}
		all.Go(func() {
			defer leave()
			b.serve(ctx, conn)
		})
	}
	retry := func(err error) bool {
		b.warnLimited("can't accept a connection", "error", err)
		return true
	}
	_ = accept.Loop{Handle: handle, OnError: retry}.Run(ctx, ln) // every error is retried
}

// warnLimited logs a warning, rate-limited because clients can trigger it.
func (b *Balancer) warnLimited(msg string, args ...any) {
	if line := b.logLimit.Allow(time.Now(), msg, ""); line.Due {
		b.log.Warn(msg, append(args, "suppressed", line.Suppressed)...)
	}
}

// serve forwards one connection until it is closed. Nothing is sent before a server is connected, so
// each can be tried.
func (b *Balancer) serve(ctx context.Context, client net.Conn) {
	defer client.Close()
	for _, s := range b.order() {
		upstream, err := s.dial(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			b.log.Debug("can't reach an API server", "server", s.addr, "error", err)
			continue
		}
		if !s.add(client, upstream) {
			upstream.Close()
			continue
		}
		if ctx.Err() != nil { // ctx was done between the dial and the add, so nothing else closes it
			s.cut(client)
		}
		pipe(client, upstream)
		s.remove(client)
		upstream.Close()
		return
	}
	if slices.ContainsFunc(b.servers, (*server).hasBeenReady) { // k3s starts, or is installed, after kineshim
		b.warnLimited("can't reach any API server", "servers", b.cfg.Servers)
	}
}

// order returns the servers in the order in which to try them: by rank, and this machine's own before
// its equals. The bad ones are included, since a check may be wrong.
func (b *Balancer) order() []*server {
	b.mu.Lock()
	b.next++
	first := b.next
	b.mu.Unlock()
	var classes [2 * (notReady + 1)][]*server
	for i := range b.servers {
		s := b.servers[(first+i)%len(b.servers)]
		class := 2 * s.rank()
		if !s.local() {
			class++
		}
		classes[class] = append(classes[class], s)
	}
	return slices.Concat(classes[:]...)
}
