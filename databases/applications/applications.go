// Package applications gives applications other than Kubernetes access to the primary's PostgreSQL.
package applications

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/databases/plaintext"
	"kineshim/databases/sortorder"
	"kineshim/failover/gate"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki/tlsfiles"
	"kineshim/internal/process/lifecycle"
	"kineshim/internal/timers"
	"kineshim/postgres"
	"kineshim/postgres/pgproxy"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/replication"
)

const (
	// provisionPoll is the interval of checks whether this node has become the primary, which must
	// have the applications' roles and databases.
	provisionPoll = 250 * time.Millisecond
	// awaitPoll is how often a command checks whether they exist.
	awaitPoll = 10 * time.Millisecond
	// provisionRetry is the pause after a failure, and provisionTimeout the limit for one attempt.
	provisionRetry, provisionTimeout = 10 * time.Second, time.Minute
)

// VirtualAddresses are the addresses that follow the primary.
type VirtualAddresses interface {
	// Listen opens the port on each of them.
	Listen(port int) ([]net.Listener, error)
	// Wrap closes a listener's connections to such an address when that moves.
	Wrap(net.Listener) net.Listener
}

// Server creates the applications' databases and relays their connections to PostgreSQL.
type Server struct {
	Config   config.Node
	Gate     *gate.Gate
	Postgres *pgserver.Server
	TLS      *tlsfiles.Source // nil: there is no cert_file
	VIPs     VirtualAddresses
	Machines Machines
	Log      *slog.Logger

	// Listen opens a listener at one of the configured addresses.
	Listen func(address string) (net.Listener, error)
	// CountConnections adds the relay's connections to the metrics.
	CountConnections func(*pgproxy.Relay)
	// RecordEvent adds an action to the history.
	RecordEvent func(code health.Code, summary string)
	// PlainText is only used with automatic TLS.
	PlainText *plaintext.Policy

	// pacer, space and shared are nil if there are no applications.
	pacer  *pacer
	space  *spaceGuard
	shared *sharedGuard
	killed atomic.Pointer[killedQuery]
	// sortOrder is nil if there are no applications.
	sortOrder *sortorder.Keeper
	// wanted is nil unless the relay runs.
	wanted atomic.Pointer[provision]
	// wantedChanged has a value if wanted is new.
	wantedChanged chan struct{}
	// accounts has the databases in wanted, and their copies.
	accounts atomic.Pointer[[]pgproxy.Account]

	mu          sync.Mutex // orders the relay's updates
	relay       *pgproxy.Relay
	relayConfig pgproxy.Config
}

// provision is a list of databases, with the outcome of the last attempt to create them; nil before the first.
type provision struct {
	databases []config.Application
	outcome   atomic.Pointer[error]
}

// Databases returns the current list, which replaces that in Config, without copies.
func (s *Server) Databases() []config.Application {
	if p := s.wanted.Load(); p != nil {
		return p.databases
	}
	return nil
}

// SetDatabases replaces the list. It closes only connections whose database and user are no longer in it.
func (s *Server) SetDatabases(all []config.Application) {
	if s.wanted.Load() != nil {
		s.setDatabases(all)
	}
}

func (s *Server) setDatabases(all []config.Application) {
	var accounts []pgproxy.Account
	for _, d := range all {
		for _, name := range d.Names() {
			accounts = append(accounts, pgproxy.Account{Database: name, User: d.User})
		}
	}
	s.accounts.Store(&accounts)

	// Provisioning writes to each database, and a copy must leave its original alone.
	all = config.WithoutCopies(all)
	if p := s.wanted.Load(); p == nil || !reflect.DeepEqual(p.databases, all) {
		s.wanted.Store(&provision{databases: all})
		select {
		case s.wantedChanged <- struct{}{}:
		default:
		}
	}
	s.updateRelay()
}

func (s *Server) updateRelay() {
	s.mu.Lock()
	defer s.mu.Unlock()
	cfg := s.relayConfig
	cfg.Accounts = *s.accounts.Load()
	_, total := postgres.ShareConnections(AllPostgres(s.Databases()), s.maxConnections())
	cfg.MaxConnections += total
	s.relay.Update(cfg)
}

func (s *Server) maxConnections() int {
	return cmp.Or(s.Postgres.Conf.MaxConnections(), postgres.DefaultMaxConnections)
}

// Start serves PostgreSQL to other applications, if any are configured.
func (s *Server) Start(g *lifecycle.Group) (stop func() error, err error) {
	apps := s.Config.Applications
	if !apps.Enabled() {
		return nil, nil
	}
	from, err := apps.Networks()
	if err != nil {
		return nil, fmt.Errorf("applications.from: %w", err)
	}
	cfg := pgproxy.Config{
		For: "applications", Hint: "See applications in kineshim's configuration.",
		Gate: applicationsGate{s.Config.Name, s.Gate}, From: from,
		MaxConnections: config.AppsConnecting, Log: s.Log,
		Socket: s.Postgres.SocketPath(), Committed: s.Postgres.AwaitCommitted,
	}
	if err := s.configureTLS(&cfg); err != nil {
		return nil, err
	}
	var r *pgproxy.Relay
	s.pacer = newPacer(func(ctx context.Context) (replication.Backlog, error) {
		if open, _ := r.Count(); open == 0 || !s.Gate.Admits() {
			return replication.Backlog{}, nil
		}
		return s.Postgres.Backlog(ctx)
	})
	cfg.Pause = s.pause
	s.sortOrder = s.newSortOrder()
	cfg.Ready = s.sortOrder.Admit
	if r, err = pgproxy.New(cfg); err != nil {
		return nil, err
	}
	lns, err := s.applicationListeners()
	if err != nil {
		return nil, err
	}
	s.relay = r
	s.relayConfig = cfg
	s.wantedChanged = make(chan struct{}, 1)
	s.setDatabases(apps.Databases)
	s.CountConnections(r)
	s.space = s.newSpaceGuard(r)
	s.shared = s.newSharedGuard(r)
	stopIsolation := g.Go(func(ctx context.Context) error { return s.isolate(ctx, r) })
	stopRelay := g.Go(func(ctx context.Context) error { return r.Run(ctx, lns) })
	stopProvision, stopPacer := g.Go(s.provisionDatabases), g.Go(s.pacer.run)
	stopSortOrder := g.Go(s.sortOrder.Run)
	return func() error {
		return errors.Join(stopProvision(), stopRelay(), stopSortOrder(), stopPacer(), stopIsolation())
	}, nil
}

// Condition returns the result of the check BulkWrite on the primary. s may be nil.
func (s *Server) Condition() health.Condition {
	if s == nil || s.pacer == nil {
		return health.Pass(healthcode.BulkWrite, "")
	}
	if !s.Gate.Admits() {
		return health.Unsure(healthcode.BulkWrite, "", nil)
	}
	return s.pacer.condition()
}

func (s *Server) applicationListeners() ([]net.Listener, error) {
	apps := s.Config.Applications
	var lns []net.Listener
	if apps.Port != 0 {
		var err error
		if lns, err = s.VIPs.Listen(apps.Port); err != nil {
			return nil, fmt.Errorf("applications.port: %w", err)
		}
	}
	for i, addr := range apps.Listen {
		ln, err := s.Listen(addr)
		if err != nil {
			for _, ln := range lns {
				ln.Close()
			}
			return nil, fmt.Errorf("applications.listen.%d: %w", i, err)
		}
		lns = append(lns, s.VIPs.Wrap(ln))
	}
	return lns, nil
}

// provisionDatabases creates the applications' roles and databases each time that this node starts
// to serve, and when they change, until ctx is canceled.
func (s *Server) provisionDatabases(ctx context.Context) error {
	var (
		tried    *provision
		token    gate.Token
		retryAt  time.Time // zero after a success
		capacity int
	)
	for s.awaitProvisionTurn(ctx) {
		if now := s.maxConnections(); now != capacity { // PostgreSQL has restarted
			capacity = now
			tried = nil
			s.updateRelay()
		}
		p := s.wanted.Load()
		t, err := s.Gate.Enter()
		if err != nil || p == tried && t == token && (retryAt.IsZero() || time.Now().Before(retryAt)) {
			continue
		}
		outcome := s.ensureDatabases(ctx, p.databases)
		if outcome != nil && (ctx.Err() != nil || s.Gate.Check(t) != nil) {
			continue
		}
		p.outcome.Store(&outcome)
		tried = p
		token = t
		retryAt = time.Time{}
		if outcome != nil {
			s.Log.Warn("creating the applications' databases failed: retrying", "error", outcome, "retryAfter", provisionRetry)
			retryAt = time.Now().Add(provisionRetry)
		}
	}
	return nil
}

// awaitProvisionTurn returns false if ctx is done.
func (s *Server) awaitProvisionTurn(ctx context.Context) bool {
	select {
	case <-s.wantedChanged:
	case <-time.After(provisionPoll):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// ErrProvision is part of each error of Provisioned.
var ErrProvision = errors.New("create the applications' databases")

// Provisioned reports whether this node has tried to create the databases, or doesn't create them, and what has
// failed. s may be nil.
func (s *Server) Provisioned() (done bool, err error) {
	if s == nil || len(s.Databases()) == 0 || s.Gate.Closed() != "" {
		return true, nil
	}
	outcome := s.wanted.Load().outcome.Load()
	if outcome != nil && *outcome != nil {
		return true, fmt.Errorf("%w: %w", ErrProvision, *outcome)
	}
	return outcome != nil, nil
}

// AwaitDatabases returns when the databases exist, or at once if this node doesn't create them.
func (s *Server) AwaitDatabases(ctx context.Context) error {
	for {
		if done, err := s.Provisioned(); done {
			return err
		}
		if !timers.Sleep(ctx, awaitPoll) {
			return errors.New("the applications' databases have not been created yet")
		}
	}
}

func (s *Server) ensureDatabases(ctx context.Context, all []config.Application) error {
	ctx, cancel := context.WithTimeout(ctx, provisionTimeout)
	defer cancel()
	var errs []error
	wanted := AllPostgres(all)
	limits, _ := postgres.ShareConnections(wanted, s.maxConnections())
	for i, d := range all {
		password, err := d.ReadPassword()
		if err != nil {
			errs = append(errs, fmt.Errorf("applications.databases.%d.password_file: %w", i, err))
			continue
		}
		wanted[i].Connections = limits[d.User]
		if err := s.Postgres.EnsureApplication(ctx, wanted[i], password); err != nil {
			errs = append(errs, databaseError{err, d.Name})
		}
	}
	return errors.Join(errs...)
}

// applicationsGate adapts the agent's gate to the relay.
type applicationsGate struct {
	node string
	g    *gate.Gate
}

func (a applicationsGate) Enter() (pgproxy.Session, error) {
	t, err := a.g.Enter()
	if err != nil {
		return nil, fmt.Errorf("%s does not serve: %w", a.node, err)
	}
	return applicationsSession{a.g, t}, nil
}

type applicationsSession struct {
	g *gate.Gate
	t gate.Token
}

func (s applicationsSession) Check() error                   { return s.g.Check(s.t) }
func (s applicationsSession) Wait(ctx context.Context) error { return s.g.Wait(ctx, s.t) }
func (s applicationsSession) Over() bool                     { return s.g.Over(s.t) }

// Postgres converts a configured application for package postgres.
func Postgres(d config.Application) postgres.Application {
	return postgres.Application{
		Database: d.Name, User: d.User, Connections: d.Connections, Extensions: d.Extensions,
		Locale: postgres.Locale{Collate: d.Locale, Ctype: d.Locale}, AllowBulkLoad: d.AllowBulkLoad, Copies: d.Copies,
	}
}

// AllPostgres is Postgres for a list, in which a user's databases share AllowBulkLoad.
func AllPostgres(databases []config.Application) (all []postgres.Application) {
	for _, d := range databases {
		d.AllowBulkLoad = mayBulkLoad(databases, d.User)
		all = append(all, Postgres(d))
	}
	return all
}
