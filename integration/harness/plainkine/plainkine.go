// Package plainkine serves plain kine on PostgreSQL, as kine's own command does.
package plainkine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"github.com/k3s-io/kine/pkg/drivers"
	"github.com/k3s-io/kine/pkg/drivers/generic"
	_ "github.com/k3s-io/kine/pkg/drivers/pgsql" // registers postgres://
	"github.com/k3s-io/kine/pkg/server"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// These are the defaults of kine's command and its endpoint package (kine v0.16.4, pkg/app and
// pkg/endpoint).
const (
	etcdVersion     = "3.7.5"
	notifyEvery     = 5 * time.Second
	minKeepalive    = 5 * time.Second
	maxRequestBytes = 1.5*1024*1024 + 512*1024
	compactTimeout  = 5 * time.Second
	compactBatch    = 1000
	pollBatch       = math.MaxInt32 // after a full batch, its poll loop might never stop
	// stopWithin limits the wait for requests in flight.
	stopWithin = 2 * time.Second
)

// Options configure kine.
type Options struct {
	DSN string // postgres://… of the database
	// Connections is the size of the pool. kine's default, unlimited, collapses under load.
	Connections int
	// Retain is how many of the newest revisions a compaction keeps.
	Retain int64
}

// Server is a running kine.
type Server struct {
	grpc   *grpc.Server
	served chan error
	// backend tracks kine's goroutines, which cancel stops.
	backend sync.WaitGroup
	cancel  context.CancelFunc
}

// Start starts kine, which then serves at the listener until Stop.
func Start(l net.Listener, o Options) (*Server, error) {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{cancel: cancel, served: make(chan error, 1)}
	_, backend, err := drivers.New(ctx, &s.backend, &drivers.Config{
		Endpoint: o.DSN, CompactMinRetain: o.Retain,
		CompactTimeout: compactTimeout, CompactBatchSize: compactBatch, PollBatchSize: pollBatch,
		PollInterval:         time.Second,
		ConnectionPoolConfig: generic.ConnectionPoolConfig{MaxOpen: o.Connections, MaxIdle: o.Connections},
	})
	if err == nil {
		err = backend.Start(ctx)
	}
	if err != nil {
		cancel()
		s.backend.Wait()
		return nil, fmt.Errorf("start kine: %w", errors.Join(err, l.Close()))
	}
	s.grpc = grpc.NewServer(
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minKeepalive}),
		grpc.MaxConcurrentStreams(math.MaxUint32), grpc.MaxRecvMsgSize(maxRequestBytes), grpc.MaxSendMsgSize(math.MaxInt32),
	)
	server.New(backend, "http", notifyEvery, etcdVersion).Register(s.grpc)
	go func() { s.served <- s.grpc.Serve(l) }()
	return s, nil
}

// Stop stops kine. If it had already stopped serving, Stop returns why.
func (s *Server) Stop() error {
	timer := time.AfterFunc(stopWithin, s.grpc.Stop)
	s.grpc.GracefulStop()
	timer.Stop()
	s.cancel()
	s.backend.Wait()
	return <-s.served
}
