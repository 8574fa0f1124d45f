package daemon

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"sync"
	"time"

	"kineshim/internal/netio/serverswap"
	"kineshim/internal/pki/grpctls"
	"kineshim/internal/process/lifecycle"
)

// server is a *grpc.Server, a *sharedport.Server or a *serverswap.Server.
type server interface {
	Serve(net.Listener) error
	Stop()
}

// servers are the node's gRPC servers and their connections.
type servers struct {
	all []server
	// forClients serve the etcd API. verifying are those whose clients need a certificate from the
	// cluster.
	forClients []serverswap.Successor
	verifying  []*serverswap.Server
	// forVIPs is the one of forClients that serves vip_etcd.
	forVIPs server
	// peerConns tracks connections to both nodes' peer ports, and operatorConns those of remote
	// operators.
	peerConns, operatorConns grpctls.PeerConns
	// maxWait is how long a call may wait for a primary.
	maxWait time.Duration
}

// serve serves ln in the background until stop is called. key is the port's configuration key.
func (s *servers) serve(g *lifecycle.Group, one server, ln net.Listener, key string) {
	s.all = append(s.all, one)
	go serveOrFail(g, one, ln, key)
}

// serveOrFail serves ln until the server is stopped. An error shuts the node down.
func serveOrFail(g *lifecycle.Group, s server, ln net.Listener, key string) {
	if err := s.Serve(ln); err != nil {
		g.Fail(fmt.Errorf("%s: %w", key, err))
	}
}

func (s *servers) stop() error {
	for _, one := range s.all {
		one.Stop()
	}
	return nil
}

// retireTimeout limits the wait for clients' calls in progress. Only calls that wait for a primary
// take longer.
const retireTimeout = time.Second

// retire makes clients that know the other node switch to it without an error, while calls
// can still be forwarded.
func (s *servers) retire() {
	ctx, cancel := context.WithTimeout(context.Background(), retireTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, one := range s.forClients {
		wg.Go(func() { one.Retire(ctx) })
	}
	wg.Wait()
}

// reconnectGrace is how long calls in progress get to finish after a CA renewal, on top of maxWait.
const reconnectGrace = 5 * time.Second

// reconnect replaces the connections that were verified by a CA that is no longer trusted.
func (s *servers) reconnect(ctx context.Context, untrusted func(*x509.Certificate) bool) {
	s.operatorConns.CloseIf(untrusted)
	// Selected now: if another renewal ends during the wait, its connections get their own grace period.
	outdated := s.peerConns.Select(untrusted)
	var wg sync.WaitGroup
	for _, one := range s.verifying {
		wg.Go(func() { one.Reconnect(ctx, reconnectGrace+s.maxWait) })
	}
	wg.Wait()
	outdated.Close() // to a server that hasn't asked this node to reconnect
}
