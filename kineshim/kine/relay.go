package kine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"kineshim/internal/netio/accept"
)

const (
	// relayPrefix starts the names of the relays' directories.
	relayPrefix = "kineshim-relay-"
	// maxSocketPath is the longest path of a unix socket on Linux (sun_path without its
	// terminator).
	maxSocketPath = 107
	// maxRelayed limits concurrent connections: kine's pool of 20, plus cancel requests, which are
	// dropped.
	maxRelayed = 100
	// dialTimeout limits connecting to PostgreSQL's socket, which only blocks if its backlog is full.
	dialTimeout = 5 * time.Second
)

// relay is a proxy between kine and PostgreSQL's unix socket, listening in a private directory. It
// drops cancel requests, because canceling a commit that waits for the standby makes it visible
// without being replicated. It also counts database failures before kine can see them, because kine
// doesn't always check.
type relay struct {
	log      *slog.Logger
	failures *dbFailures
	// lostSync is called when PostgreSQL reports that a commit didn't wait for its standby, before
	// kine learns of the commit.
	lostSync func(string)

	dir      string
	upstream string
	listener *net.UnixListener
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup
	slots    chan struct{}

	mu     sync.Mutex // guards conns and closed
	conns  map[net.Conn]struct{}
	closed bool
}

// newRelay returns a relay that listens. It must be closed.
func newRelay(socketDir string, port int, f *dbFailures, lostSync func(string), log *slog.Logger) (*relay, error) {
	removeStaleRelays(os.TempDir())
	// MkdirTemp uses mode 0700.
	dir, err := os.MkdirTemp(os.TempDir(), relayPrefix)
	if err != nil {
		return nil, fmt.Errorf("create relay directory: %w", err)
	}
	name := fmt.Sprintf(".s.PGSQL.%d", port)
	path := filepath.Join(dir, name)
	if len(path) > maxSocketPath {
		os.Remove(dir)
		return nil, fmt.Errorf("the relay's socket %s is longer than %d bytes: set TMPDIR to a shorter directory", path,
			maxSocketPath)
	}
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		os.Remove(dir)
		return nil, fmt.Errorf("listen for the engine: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &relay{
		log: log, failures: f, lostSync: lostSync,
		dir: dir, upstream: filepath.Join(socketDir, name), listener: listener,
		ctx: ctx, cancel: cancel, slots: make(chan struct{}, maxRelayed), conns: map[net.Conn]struct{}{},
	}
	r.running.Go(r.accept)
	return r, nil
}

// close closes all connections and waits for their goroutines.
func (r *relay) close() error {
	r.cancel()
	r.mu.Lock()
	r.closed = true
	for c := range r.conns {
		c.Close()
	}
	r.mu.Unlock()
	err := r.listener.Close() // removes the socket
	r.running.Wait()
	return errors.Join(err, os.RemoveAll(r.dir))
}

func (r *relay) accept() {
	handle := func(conn net.Conn) {
		select {
		case r.slots <- struct{}{}:
		default:
			r.failures.add("too many connections from the engine")
			conn.Close()
			return
		}
		r.running.Go(func() {
			defer func() { <-r.slots }()
			r.serve(conn)
		})
	}
	retry := func(err error) bool {
		r.failures.add("accept connection from the engine: " + err.Error())
		return true
	}
	_ = accept.Loop{Handle: handle, OnError: retry}.Run(r.ctx, r.listener) // every error is retried
}

// track registers a connection for close. If the relay is already closed, it closes the connection
// and returns false.
func (r *relay) track(c net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		c.Close()
		return false
	}
	r.conns[c] = struct{}{}
	return true
}

func (r *relay) untrack(c net.Conn) {
	c.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c)
}

// serve relays one connection until it closes.
func (r *relay) serve(client net.Conn) {
	if !r.track(client) {
		return
	}
	defer r.untrack(client)
	l := newRelayConn(r, client)
	startup, ok := l.startup()
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, dialTimeout)
	server, err := new(net.Dialer).DialContext(ctx, "unix", r.upstream)
	cancel()
	if err != nil {
		r.failures.add("connect to PostgreSQL: " + err.Error())
		return
	}
	if !r.track(server) {
		return
	}
	defer r.untrack(server)
	if _, err := server.Write(startup); err != nil {
		r.failures.add("connect to PostgreSQL: " + err.Error())
		return
	}
	var towards sync.WaitGroup
	towards.Go(func() {
		l.toServer(server)
		server.Close() // stops toClient
	})
	l.toClient(server)
	client.Close() // stops toServer
	towards.Wait()
}

// removeStaleRelays cleans up after killed processes: it removes this user's relay directories
// whose socket has no listener.
func removeStaleRelays(in string) {
	dirs, err := filepath.Glob(filepath.Join(in, relayPrefix+"*"))
	if err != nil {
		return
	}
	for _, dir := range dirs {
		sockets, err := filepath.Glob(filepath.Join(dir, ".s.PGSQL.*"))
		if err != nil || len(sockets) != 1 || !ownedByUs(dir) {
			continue
		}
		conn, err := net.DialTimeout("unix", sockets[0], time.Second)
		if err == nil {
			conn.Close()
			continue
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			os.Remove(sockets[0])
			os.Remove(dir)
		}
	}
}
