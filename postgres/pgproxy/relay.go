// Package pgproxy forwards connections to this node's PostgreSQL, which doesn't listen on the
// network itself: any client that could connect could use up all its connections just by staying
// silent. Applications' connections are forwarded while this node is the primary, those of the
// other node's PostgreSQL always.
//
// A response reaches an application only if this node is still the primary after PostgreSQL has
// sent it. Connections are closed when the node loses the role. Cancel requests are dropped: if a
// commit is canceled while it waits for the standby, it becomes visible without having been
// replicated, and a proxy can't know whether a statement is past that point.
package pgproxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/netio/accept"
	"kineshim/internal/netio/connlimit"
	"kineshim/internal/netio/rawio"
	"kineshim/internal/process/loglimit"
	"kineshim/internal/timers"
)

// Gate decides whether this node is the primary. It must be safe for concurrent use.
type Gate interface {
	// Enter begins a session, or returns an error, which is shown to the client.
	Enter() (Session, error)
}

// Session is a period in which this node is the primary.
type Session interface {
	// Check returns nil if a response may be sent.
	Check() error
	// Wait returns nil as soon as Check does, or an error when it never will or ctx is done.
	Wait(ctx context.Context) error
	// Over reports whether the session has ended, so that no more statements may start in it.
	Over() bool
}

// Always is a gate for clients that must reach PostgreSQL whatever this node's role is.
type Always struct{}

// Enter always begins a session.
func (a Always) Enter() (Session, error) { return a, nil }

// Check returns nil.
func (Always) Check() error { return nil }

// Wait returns nil immediately.
func (Always) Wait(context.Context) error { return nil }

// Over returns false.
func (Always) Over() bool { return false }

// Account is a database and a user that may connect to it.
type Account struct{ Database, User string }

// Config is what a Relay needs. All fields are required except Committed, Ready, Pause, Replicator,
// Everywhere, From, Proven, TLS, NoPlainText, AdmitPlainText, Linger and Hint.
type Config struct {
	// For names the clients in the log: "applications".
	For string
	// Hint is sent to refused clients and tells their users what to check.
	Hint     string
	Gate     Gate
	Accounts []Account
	// Replicator is the user that may replicate, whatever database it names; "": none.
	Replicator string
	// Everywhere reports whether a user may currently connect to every database and replicate; nil:
	// none may.
	Everywhere func(user string) bool
	// From are the networks from which clients may connect; empty: any. With Proven, clients are
	// identified by their TLS certificates, so those from elsewhere are admitted too, but in a
	// quota of their own.
	From   []netip.Prefix
	Proven bool
	// Committed returns nil when everything that was committed before the call is on every disk that
	// must have it. Responses that may report a commit without that are held back until then. Nil:
	// none are.
	Committed func(context.Context) error
	// Ready returns why a database gets no session at the moment. It may wait. Nil: all are ready.
	Ready func(ctx context.Context, database string) error
	// Pause may delay what a client has sent, before it is passed on. Nil: nothing is delayed.
	Pause func(context.Context)
	// Socket is PostgreSQL's unix socket.
	Socket string
	// Linger is how long a client's connection stays open after PostgreSQL has closed its side.
	Linger time.Duration
	// MaxConnections limits the concurrent connections, including those that haven't started a
	// session yet.
	MaxConnections int
	// TLS is for clients that ask for it; nil: there is none. NoPlainText refuses those that don't.
	TLS         *tls.Config
	NoPlainText bool
	// AdmitPlainText returns why a client may not start a session without TLS; nil admits all. It is
	// asked once for each connection, so a change of its answer closes none.
	AdmitPlainText func(ctx context.Context, client netip.Addr) error
	Log            *slog.Logger

	unresponsiveAfter uint8 // only set in tests; otherwise the constant
}

const (
	// beginWithin is the timeout for a client's startup packet.
	beginWithin = 10 * time.Second
	// dialWithin limits an attempt to connect to PostgreSQL's socket, which hangs only if its backlog
	// is full.
	dialWithin = 5 * time.Second
	// holdFor is how long a response is delayed while it isn't clear whether it may be sent. A lease
	// is renewed within a heartbeat, or never.
	holdFor = 5 * time.Second
	// checkEvery is how often connections are checked for sessions that are over.
	checkEvery = 20 * time.Millisecond
	// refuseWithin is the timeout for sending a refusal.
	refuseWithin = time.Second
	// keepAlive detects a client that died silently within four intervals: one idle, and three probes.
	keepAlive = 10 * time.Second
	// unresponsiveAfter detects a dead client to which data are being sent, since there are no
	// keep-alives then: after that many retransmissions in a row without an acknowledgment. Each waits
	// twice as long as the one before, so this takes 13 seconds or more.
	unresponsiveAfter = 6
	// unresponsiveLook is how often that is checked.
	unresponsiveLook = time.Second
	// leftToOthers is how many connections a single address can't get, or a quarter of all if that
	// is less. So a client that connects and stays silent leaves that many for the others.
	leftToOthers = 10
	// maxOutsiders limits the connections from addresses outside Config.From.
	maxOutsiders = 10
	// reasonMax limits the length of a logged refusal, which contains names from the client and its
	// certificate.
	reasonMax = 300
	// roleEnded is the logged reason for closing connections when a session is over.
	roleEnded = "this node is no longer the primary"
)

// Relay serves listeners. Create it with New, then call Run once.
type Relay struct {
	cfg         Config
	access      atomic.Pointer[access]
	restriction atomic.Pointer[Restriction]
	log         *slog.Logger
	// limiter limits clients, and outsiders those from outside Config.From, which have a separate quota.
	limiter, outsiders *connlimit.Limiter
	logLimit           *loglimit.Limiter
	committed          sharedCheck

	mu    sync.Mutex // guards links, ended, and each link's cut
	links map[*link]struct{}
	ended []backend
	// suspensions and outOfMemoryAt are by database. mu guards them too.
	suspensions   map[string]suspension
	outOfMemoryAt map[string]time.Time
	// roles ticks while there are connections whose session may end.
	roles *time.Ticker
}

// New checks the configuration and starts nothing.
func New(cfg Config) (*Relay, error) {
	if cfg.Gate == nil || cfg.Log == nil || cfg.Socket == "" || cfg.MaxConnections < 1 {
		return nil, errors.New("pgproxy: a gate, a socket, a connection limit and a log are required")
	}
	cfg.unresponsiveAfter = cmp.Or(cfg.unresponsiveAfter, unresponsiveAfter)
	roles := time.NewTicker(checkEvery)
	roles.Stop()
	r := &Relay{
		cfg: cfg, log: cfg.Log.With("for", cfg.For), logLimit: loglimit.New(loglimit.EveryMinute),
		limiter: connlimit.New(0, 0), outsiders: connlimit.New(maxOutsiders, maxOutsiders),
		links: map[*link]struct{}{}, roles: roles,
		committed: sharedCheck{ask: cfg.Committed, turn: make(chan struct{}, 1)},
	}
	r.Update(cfg)
	return r, nil
}

// Run serves the listeners until ctx is done. Then it closes them and all connections, and returns
// nil when its goroutines have exited.
func (r *Relay) Run(ctx context.Context, lns []net.Listener) error {
	var all sync.WaitGroup
	for _, ln := range lns {
		all.Go(func() { r.accept(ctx, ln, &all) })
	}
	machines := timers.NewTicker(unresponsiveLook)
	defer machines.Stop()
	for ctx.Err() == nil {
		select {
		case <-r.roles.C:
			r.cut((*link).over, roleEnded)
		case <-machines.C:
			r.cut((*link).unresponsive, "the clients' machines are not responding")
		case <-ctx.Done():
		}
	}
	for _, ln := range lns {
		ln.Close()
	}
	ended := make(chan struct{})
	go func() { all.Wait(); close(ended) }()
	again := time.NewTicker(checkEvery)
	defer again.Stop()
	for { // including what is accepted at the last moment
		r.cut(func(*link) bool { return true }, "kineshim is stopping, or the configuration has changed")
		select {
		case <-ended:
			return nil
		case <-again.C:
		}
	}
}

// cut closes the connections for which due returns true.
func (r *Relay) cut(due func(*link) bool, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for l := range r.links {
		if due(l) && !l.cut {
			l.cut = true
			n++
		}
		if l.cut {
			l.close()
		}
	}
	if n > 0 {
		r.log.Info("closed connections to PostgreSQL", "why", why, "connections", n)
	}
}

// Cut closes the TLS connections whose handshake is unwelcome. why is for the log.
func (r *Relay) Cut(unwelcome func(tls.ConnectionState) bool, why string) {
	r.cut(func(l *link) bool {
		c := l.encrypted()
		return c != nil && unwelcome(c.ConnectionState())
	}, why)
}

// Count returns how many connections are open, and how many were closed immediately because there
// were too many.
func (r *Relay) Count() (open int, refused uint64) {
	open, refused = r.limiter.Count()
	o, n := r.outsiders.Count()
	return open + o, refused + n
}

func (r *Relay) accept(ctx context.Context, ln net.Listener, all *sync.WaitGroup) {
	handle := func(conn net.Conn) {
		limiter := r.limiter
		if !r.allowedFrom(conn.RemoteAddr()) {
			limiter = r.outsiders
		}
		leave, err := limiter.Enter(conn.RemoteAddr())
		if err != nil {
			conn.Close()
			r.warnLimited("refusing connections to PostgreSQL: there are too many", "client", conn.RemoteAddr(), "why", err)
			return
		}
		all.Go(func() {
			defer leave()
			l := &link{relay: r, raw: conn, client: rawio.Wrap(conn)}
			r.add(l)
			l.serve(ctx)
			r.remove(l)
		})
	}
	retry := func(err error) bool {
		r.warnLimited("can't accept a connection to PostgreSQL", "error", err)
		return true
	}
	_ = accept.Loop{Handle: handle, OnError: retry}.Run(ctx, ln) // every error is retried
}

func (r *Relay) add(l *link) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, always := r.cfg.Gate.(Always); !always && len(r.links) == 0 {
		r.roles.Reset(checkEvery)
	}
	r.links[l] = struct{}{}
}

func (r *Relay) remove(l *link) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rememberBackend(l)
	if delete(r.links, l); len(r.links) == 0 {
		r.roles.Stop()
	}
}

// warnLimited logs a warning, rate-limited because clients can trigger it.
func (r *Relay) warnLimited(msg string, args ...any) {
	if line := r.logLimit.Allow(time.Now(), msg, ""); line.Due {
		r.log.Warn(msg, append(args, "suppressed", line.Suppressed)...)
	}
}

// refused logs which client was refused and why, rate-limited for each client.
func (r *Relay) refused(client net.Addr, err error) {
	why := err.Error()
	why = why[:min(len(why), reasonMax)]
	if line := r.logLimit.Allow(time.Now(), connlimit.Source(client), why); line.Due {
		r.log.Log(context.Background(), accept.RefusalLevel(err), "refused a connection to PostgreSQL",
			"client", client, "why", why, "suppressed", line.Suppressed)
	}
}
