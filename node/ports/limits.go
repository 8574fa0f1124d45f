package ports

import (
	"log/slog"
	"net"
	"sync"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/netio/connlimit"
	"kineshim/internal/netio/rawio"
	"kineshim/internal/process/loglimit"
	"kineshim/kineshim/membudget"
	"kineshim/status/monitor/nodemetrics"

	"golang.org/x/sys/unix"
)

const (
	// peerConnections limits connections to the peer port, and separately those of remote
	// operators. The other node needs about three, and clients in the TLS handshake count, too.
	peerConnections = 256
	// peerConnectionsPerSource keeps a single client from locking out the other node.
	peerConnectionsPerSource = 64
	// controlConnections limits connections to the control socket. Each shimctl needs one.
	controlConnections = 256
	// reservedDescriptors are for everything that isn't counted below, such as Raft, PostgreSQL,
	// health checks and files.
	reservedDescriptors = 2048
	// minClientConnections are always allowed, however few descriptors there are.
	minClientConnections = 100
)

// Limits limits how many connections clients and other members can open. Whatever clients
// do, Raft must always get file descriptors, because the node loses its lease without them.
type Limits struct {
	Clients, Peers, Control, Remote *connlimit.Limiter

	log      *slog.Logger
	logLimit *loglimit.Limiter

	mu       sync.Mutex // guards counters
	counters map[string]counter
}

// counter counts open and refused connections.
type counter interface {
	Count() (open int, refused uint64)
}

// NewLimits derives the limits from the configuration and the limit of open files.
func NewLimits(cfg config.Node, log *slog.Logger) *Limits {
	clients := cfg.Limits.MaxConnections
	if capacity := clientCapacity(cfg, maxOpenFiles()); clients > capacity {
		log.Warn("the limit of open files allows fewer etcd clients than limits.max_connections", "connections", capacity,
			"limit", clients, "do", "raise LimitNOFILE of the service, or ulimit -n")
		clients = capacity
	}
	l := &Limits{
		// One machine can use at most three quarters, so that the k3s on this machine can always
		// connect.
		Clients: connlimit.New(clients, clients-clients/4),
		Peers:   connlimit.New(peerConnections, peerConnectionsPerSource),
		Control: connlimit.New(controlConnections, controlConnections),
		Remote:  connlimit.New(peerConnections, peerConnectionsPerSource),
		log:     log, logLimit: loglimit.New(loglimit.EveryMinute),
	}
	if host, _, err := net.SplitHostPort(cfg.Members[cfg.Other()].Peer); err == nil {
		l.Peers.CountSeparately(host)
	}
	l.counters = map[string]counter{"client": l.Clients, "peer": l.Peers, "operator": l.Remote}
	return l
}

// AddCounter adds a listener to the metrics.
func (l *Limits) AddCounter(listener string, c counter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counters[listener] = c
}

// maxOpenFiles is the process's limit of open files. Go raises it to the hard limit at the start.
func maxOpenFiles() int {
	var r unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &r); err != nil {
		return 1024 // the usual default
	}
	return int(min(r.Cur, 1<<30))
}

// clientCapacity returns the number of etcd client connections for which there are file
// descriptors.
func clientCapacity(cfg config.Node, descriptors int) int {
	others := reservedDescriptors + 2*peerConnections + controlConnections
	if cfg.APIServer.Listen != "" {
		others += 2 * cfg.APIServer.MaxConnections // a client's and a server's connection each
	}
	if len(cfg.Applications.Databases) > 0 {
		others += 2 * (cfg.Applications.TotalConnections() + config.AppsConnecting)
	}
	return max(descriptors-others, minClientConnections)
}

// Sample returns the counts for metrics.
func (l *Limits) Sample() map[string]nodemetrics.Connections {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := map[string]nodemetrics.Connections{}
	for name, c := range l.counters {
		open, refused := c.Count()
		all[name] = nodemetrics.Connections{Open: open, Refused: refused}
	}
	return all
}

// Wrap limits the listener's connections, and logs refused ones. The memory budget may close those
// of clients, but not the other node's, which also carry replication.
func (l *Limits) Wrap(t *connlimit.Limiter, ln net.Listener, key string) net.Listener {
	ln = t.Wrap(rawio.Listener(ln), func(from net.Addr, why error) {
		l.warn("refused connections", key, from, why.Error())
	})
	if t != l.Clients {
		return ln
	}
	return membudget.Listener(ln, func(from net.Addr) {
		l.warn("closed a stalled connection", key, from, "other requests wait for the memory of its unread responses")
	})
}

// warn logs at a limited rate.
func (l *Limits) warn(message, key string, from net.Addr, why string) {
	source := connlimit.Source(from)
	line := l.logLimit.Allow(time.Now(), key+" "+source, why)
	if line.Source == loglimit.OtherSources {
		source = loglimit.OtherSources
	}
	if line.Due {
		l.log.Warn(message, "listener", key, "from", source, "why", why, "suppressed", line.Suppressed)
	}
}
