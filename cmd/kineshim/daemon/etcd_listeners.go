package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"kineshim/internal/config"
	"kineshim/internal/netio/serverswap"
	"kineshim/internal/netio/sharedport"
	"kineshim/internal/pki/tlsfiles"
	"kineshim/kineshim"
	"kineshim/kineshim/native"
	"kineshim/node/ports"
)

// openTLS reads the TLS files that are configured under key; nil if there are none. protocols are
// the application protocols (ALPN).
func openTLS(key string, protocols []string, t config.ClientTLS, log *slog.Logger) (*tlsfiles.Source, error) {
	if !t.Enabled() {
		return nil, nil
	}
	files := tlsfiles.Files{Cert: t.CertFile, Key: t.KeyFile, CA: t.TrustedCAFile, Protocols: protocols}
	s, err := tlsfiles.Open(files, log)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return s, nil
}

// openClientTLS reads the files of the etcd endpoint.
func openClientTLS(cfg config.Node, log *slog.Logger) (*tlsfiles.Source, error) {
	return openTLS("client_tls", []string{"h2", "http/1.1"}, cfg.ClientTLS, log)
}

// awaitApplicationTLS reads the files for applications' connections. Without usable files, only
// applications have to wait; the node starts anyway.
func awaitApplicationTLS(cfg config.Node, log *slog.Logger) *tlsfiles.Source {
	t := cfg.Applications.TLS()
	if !t.Enabled() {
		return nil
	}
	s, err := tlsfiles.Await(tlsfiles.Files{Cert: t.CertFile, Key: t.KeyFile, Protocols: applicationProtocols}, log)
	if err != nil {
		log.Error("applications can't connect until their TLS certificate can be used", "error", err)
	}
	return s
}

// applicationProtocols are PostgreSQL's.
var applicationProtocols = []string{"postgresql"}

// clientURLs returns the URLs of the etcd API on the node's own addresses.
func clientURLs(cfg config.Node) string {
	var all []string
	for _, a := range cfg.ClientAddresses() {
		all = append(all, a.URL())
	}
	return strings.Join(all, ",")
}

// newClientServer creates a server for the etcd API and etcd's health checks, with TLS or in plain
// text.
func (n *node) newClientServer(pages http.Handler, unfinished *sharedport.Budget, encrypted bool) *sharedport.Server {
	c := sharedport.Config{
		GRPC: n.endpoint.ClientServerOptions(), Settings: kineshim.ClientSettings(), HTTP: pages,
		Waits: kineshim.Waits, Unfinished: unfinished, Log: n.log,
	}
	if encrypted {
		c.TLS = n.clientTLS.ServerConfig()
	}
	s := sharedport.New(c)
	n.endpoint.Register(s.GRPC)
	return s
}

// listenForClients serves the etcd API on the node's own addresses.
func (n *node) listenForClients() error {
	pages, err := n.endpoint.Pages(native.Versions(), n.observed.Metrics.Handler())
	if err != nil {
		return err
	}
	unfinished := sharedport.NewBudget(n.cfg.Native.MaxRequestBytes)
	servers := map[bool]serverswap.Successor{false: n.newClientServer(pages, unfinished, false)}
	switch {
	case n.certs.IssuesClientCertificates(): // clients have certificates from the cluster
		s := serverswap.New(func() serverswap.Successor { return n.newClientServer(pages, unfinished, true) })
		servers[true], n.servers.verifying = s, append(n.servers.verifying, s)
	case n.clientTLS != nil:
		servers[true] = n.newClientServer(pages, unfinished, true)
	}
	n.servers.forClients = slices.Collect(maps.Values(servers))
	n.servers.forVIPs = servers[n.clientTLS != nil]
	n.servers.all = append(n.servers.all, n.servers.forVIPs)
	for _, a := range n.cfg.ClientAddresses() {
		ln, err := ports.Listen(n.hosts, a.HostPort)
		if err != nil {
			return fmt.Errorf("client_listen: %w", err)
		}
		// An address of all interfaces includes the virtual ones, whose connections must close when
		// the address moves.
		n.servers.serve(n.group, servers[a.TLS], n.limits.Wrap(n.limits.Clients, n.vips.Wrap(ln), "client_listen"),
			"client_listen")
	}
	return nil
}

// startVIPEtcd serves the etcd API on the virtual addresses, if configured. Stopping it closes the
// ports, but not their connections.
func (n *node) startVIPEtcd(context.Context) (stop func() error, err error) {
	const key = "vip_etcd"
	port := n.config.Current().VIPEtcd.Port
	if port == 0 {
		return nil, nil
	}
	lns, err := n.vips.Listen(port)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	var stopped atomic.Bool
	for _, ln := range lns {
		go func() { // it ends with the listener
			if err := n.servers.forVIPs.Serve(n.limits.Wrap(n.limits.Clients, ln, key)); err != nil && !stopped.Load() {
				n.group.Fail(fmt.Errorf("%s: %w", key, err))
			}
		}()
	}
	return func() error {
		stopped.Store(true)
		for _, ln := range lns {
			ln.Close()
		}
		return nil
	}, nil
}
