// Package applications gives applications other than Kubernetes access to the primary's PostgreSQL.
package applications

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"kineshim/failover/gate"
	"kineshim/failover/pgproxy"
	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgserver"
	"kineshim/failover/postgres/replication"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/pki/tlsfiles"
	"kineshim/internal/process/lifecycle"
	"kineshim/internal/timers"
	"kineshim/node/ports"
	"kineshim/node/vips"
)

const (
	// provisionPoll is the interval of checks whether this node has become the primary, which must
	// have the applications' roles and databases.
	provisionPoll = 250 * time.Millisecond
	// provisionRetry is the pause after a failure, and provisionTimeout the limit for one attempt.
	provisionRetry, provisionTimeout = 10 * time.Second, time.Minute
)

// Server creates the applications' databases and relays their connections to PostgreSQL.
type Server struct {
	Config   config.Node
	Gate     *gate.Gate
	Postgres *pgserver.Server
	TLS      *tlsfiles.Source // nil: plain text
	Hosts    *hostcache.Cache
	VIPs     *vips.Set
	Limits   *ports.Limits
	Log      *slog.Logger

	// pacer is nil if there are no applications.
	pacer *pacer
	// provisioned means that all databases have been created, and failure why the last attempt failed.
	provisioned atomic.Bool
	failure     atomic.Pointer[error]
}

// Start serves PostgreSQL to other applications, if any are configured.
func (s *Server) Start(g *lifecycle.Group) (stop func() error, err error) {
	apps := s.Config.Applications
	if len(apps.Databases) == 0 {
		return nil, nil
	}
	from, err := apps.Networks()
	if err != nil {
		return nil, fmt.Errorf("applications.from: %w", err)
	}
	cfg := pgproxy.Config{
		For: "applications", Hint: "See applications in kineshim's configuration.",
		Gate: applicationsGate{s.Config.Name, s.Gate}, From: from,
		MaxConnections: apps.TotalConnections() + config.AppsConnecting, Log: s.Log,
		Socket: s.Postgres.SocketPath(), Committed: s.Postgres.AwaitCommitted,
	}
	for _, d := range apps.Databases {
		cfg.Accounts = append(cfg.Accounts, pgproxy.Account{Database: d.Name, User: d.User})
	}
	if s.TLS != nil {
		cfg.TLS, cfg.NoPlainText = s.TLS.ServerConfig(), !apps.AcceptPlainText
	}
	var r *pgproxy.Relay
	s.pacer = newPacer(func(ctx context.Context) (replication.Backlog, error) {
		if open, _ := r.Count(); open == 0 || !s.Gate.Admits() {
			return replication.Backlog{}, nil
		}
		return s.Postgres.Backlog(ctx)
	})
	cfg.Pause = s.pacer.pause
	if r, err = pgproxy.New(cfg); err != nil {
		return nil, err
	}
	lns, err := s.applicationListeners()
	if err != nil {
		return nil, err
	}
	s.Limits.AddCounter("applications", r)
	stopRelay := g.Go(func(ctx context.Context) error { return r.Run(ctx, lns) })
	stopProvision, stopPacer := g.Go(s.provisionDatabases), g.Go(s.pacer.run)
	return func() error { return errors.Join(stopProvision(), stopRelay(), stopPacer()) }, nil
}

// Condition returns the result of the check BulkWrite on the primary. s may be nil.
func (s *Server) Condition() health.Condition {
	if s == nil || s.pacer == nil {
		return health.Pass(health.BulkWrite, "")
	}
	if !s.Gate.Admits() {
		return health.Unsure(health.BulkWrite, "", "")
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
		ln, err := ports.Listen(s.Hosts, addr)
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
// to serve, until ctx is canceled.
func (s *Server) provisionDatabases(ctx context.Context) error {
	var done gate.Token
	for pause := provisionPoll; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
		pause = provisionPoll
		t, err := s.Gate.Enter()
		if err != nil || t == done {
			continue
		}
		if err := s.ensureDatabases(ctx); err == nil {
			done = t
			s.provisioned.Store(true)
		} else if ctx.Err() == nil && s.Gate.Check(t) == nil {
			s.Log.Warn("creating the applications' databases failed: retrying", "error", err, "retryAfter", provisionRetry)
			s.failure.Store(&err)
			pause = provisionRetry
		}
	}
}

// AwaitDatabases returns when the databases exist, or at once if this node doesn't create them.
func (s *Server) AwaitDatabases(ctx context.Context) error {
	for len(s.Config.Applications.Databases) > 0 && !s.provisioned.Load() && s.Gate.Closed() == "" {
		if err := s.failure.Load(); err != nil {
			return fmt.Errorf("create the applications' databases: %w", *err)
		}
		if !timers.Sleep(ctx, provisionPoll) {
			return errors.New("the applications' databases have not been created yet")
		}
	}
	return nil
}

func (s *Server) ensureDatabases(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, provisionTimeout)
	defer cancel()
	var errs []error
	for i, d := range s.Config.Applications.Databases {
		password, err := d.ReadPassword()
		if err != nil {
			errs = append(errs, fmt.Errorf("applications.databases.%d.password_file: %w", i, err))
			continue
		}
		errs = append(errs, s.Postgres.EnsureApplication(ctx, Postgres(d), password))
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
		Locale: postgres.Locale{Collate: d.Locale, Ctype: d.Locale},
	}
}
