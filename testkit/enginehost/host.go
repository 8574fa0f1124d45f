// Package enginehost runs an etcd endpoint with one engine on a temporary PostgreSQL, without the
// cluster around it. Tests of engines talk to it.
package enginehost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"kineshim/internal/netio/sharedport"
	"kineshim/kineshim"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/native"
	"kineshim/testkit/pgtest"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// ClusterID, MemberID and RaftTerm are what every response header carries.
	ClusterID = 0xc1
	MemberID  = 0xa1
	RaftTerm  = 7
	// DefaultDatabase is kine's own default.
	DefaultDatabase = "kubernetes"

	// duplicateDatabase is PostgreSQL's error code for a database that already exists.
	duplicateDatabase = "42P04"

	// defaultStartTimeout includes the wait until a previous engine releases its table.
	defaultStartTimeout = 30 * time.Second
)

// Options configure a Host. Engine is required.
type Options struct {
	Engine engine.Factory
	// PG is the server that holds the database. If it is nil, the host starts one, which Close
	// removes.
	PG *pgtest.Server
	// Database is created if PG has none of that name, and left there. Empty means DefaultDatabase.
	Database string
	// Log receives the log of the endpoint and the engine; nil means none.
	Log *slog.Logger
	// StartTimeout limits each start of the engine; zero means 30 s.
	StartTimeout time.Duration
}

// Host is an endpoint whose engine serves at Address.
type Host struct {
	// PG is the server that holds Database.
	PG       *pgtest.Server
	Database string

	own      bool // the host owns PG
	gate     gate
	endpoint *kineshim.Endpoint
	server   *sharedport.Server
	address  string
	served   chan error
	changing sync.Mutex // one restart at a time

	startTimeout time.Duration
}

// Start starts a host and returns when its engine serves.
func Start(o Options) (*Host, error) {
	h := &Host{PG: o.PG, Database: o.Database, served: make(chan error, 1)}
	h.startTimeout = cmp.Or(o.StartTimeout, defaultStartTimeout)
	if h.Database == "" {
		h.Database = DefaultDatabase
	}
	log := o.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	var err error
	h.endpoint, err = kineshim.New(kineshim.Options{
		MaxWait: -1,
		Node:    "host", Gate: &h.gate, Router: here{}, Engine: o.Engine, Log: log,
		HeaderInfo: func() kineshim.HeaderInfo {
			return kineshim.HeaderInfo{ClusterID: ClusterID, MemberID: MemberID, RaftTerm: RaftTerm}
		},
	})
	if err != nil {
		return nil, err
	}
	if h.PG == nil {
		if h.PG, err = pgtest.Start(); err != nil {
			return nil, err
		}
		h.own = true
	}
	if err := h.start(log); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return h, nil
}

// here routes every call to this process's engine.
type here struct{}

func (here) Route() kineshim.Route { return kineshim.Route{Local: true, Node: "host"} }

func (h *Host) start(log *slog.Logger) error {
	ctx, cancel := context.WithTimeout(context.Background(), h.startTimeout)
	defer cancel()
	err := h.PG.CreateDatabase(h.Database)
	if refused, ok := errors.AsType[*pgconn.PgError](err); err != nil && !(ok && refused.Code == duplicateDatabase) {
		return fmt.Errorf("create database %s: %w", h.Database, err)
	}
	if err := h.startEngine(ctx); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	h.address = listener.Addr().String()
	pages, err := h.endpoint.Pages(native.Versions(), http.NotFoundHandler())
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	h.server = sharedport.New(sharedport.Config{GRPC: h.endpoint.ClientServerOptions(),
		Settings: kineshim.ClientSettings(),
		HTTP:     pages, Log: log})
	h.endpoint.Register(h.server.GRPC)
	go func() { h.served <- h.server.Serve(listener) }()
	return nil
}

func (h *Host) startEngine(ctx context.Context) error {
	t, err := h.gate.Enter()
	if err != nil {
		return err
	}
	return h.endpoint.StartEngine(ctx, engine.Session{
		Epoch: t.Epoch, Generation: t.Generation, SocketDir: h.PG.Dir, Port: pgtest.Port,
		DSN: func(dir string) string { return h.PG.DSNAt(h.Database, dir) },
	})
}

// Address is where etcd clients connect: 127.0.0.1:port, without TLS.
func (h *Host) Address() string { return h.address }

// EngineFailed is closed when the engine is broken and must be restarted.
func (h *Host) EngineFailed() <-chan struct{} { return h.endpoint.EngineFailed() }

// RestartEngine closes the session, stops its engine, and starts another on the same database.
// Calls and streams of the previous session fail with Unavailable; so do all calls until it
// returns.
func (h *Host) RestartEngine() error {
	h.changing.Lock()
	defer h.changing.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), h.startTimeout)
	defer cancel()
	h.gate.end()
	return h.startEngine(ctx)
}

// Restore replaces all data with a snapshot in kineshim's format, at its revision, and starts a new
// engine.
func (h *Host) Restore(ctx context.Context, snapshot io.Reader) error {
	if _, err := h.endpoint.Restore(ctx, snapshot, engine.RestoreOptions{Replace: true}); err != nil {
		return err
	}
	return h.RestartEngine()
}

// Close stops the endpoint, its engine and, if it is the host's own, PostgreSQL.
func (h *Host) Close() error {
	err := h.endpoint.Close()
	if h.server != nil {
		h.server.Stop()
		err = errors.Join(err, <-h.served)
		h.server = nil
	}
	if h.own {
		err = errors.Join(err, h.PG.Remove())
		h.own = false
	}
	return err
}
