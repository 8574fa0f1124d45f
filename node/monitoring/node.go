// Package monitoring reports a data node's state: health checks, metrics, the status page, alarms and
// systemd's status line and watchdog. It never changes that state.
package monitoring

import (
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"sync"

	"kineshim/backup"
	"kineshim/backup/recovery"
	"kineshim/enroll/certs"
	"kineshim/failover"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/health"
	"kineshim/internal/pki/tlsfiles"
	"kineshim/kineshim"
	"kineshim/kineshim/native/replica"
	"kineshim/node/ports"
	"kineshim/node/vips"
	"kineshim/raftwitness"
	"kineshim/raftwitness/transport"
	"kineshim/status/monitor"
	"kineshim/status/monitor/nodemetrics"
	"kineshim/status/statuspage"
	"kineshim/workloads"
)

// Node has the parts of a running data node that are reported on. All fields must be set before any
// method but Measures is called.
type Node struct {
	// Config is the configuration at the start, and Current returns the one in effect.
	Config    config.Node
	Current   func() config.Node
	ClusterID string
	Voter     *raftwitness.Node
	RaftPort  *transport.Listener
	Agent     *failover.Agent
	Endpoint  *kineshim.Endpoint
	Replica   *replica.Replica // nil with kine's engine
	VIPs      *vips.Set
	Limits    *ports.Limits
	Certs     *certs.Store
	// ClientTLS is nil, and ApplicationTLS returns nil, if those connections are in plain text.
	ClientTLS      *tlsfiles.Source
	ApplicationTLS func() *tlsfiles.Source
	// Takeover returns the conditions of what applications need from this machine in a failover.
	Takeover func() []health.Condition
	// Isolation returns the conditions of the resources that applications share.
	Isolation func() []health.Condition
	// BulkWrite returns that check's condition.
	BulkWrite func() health.Condition
	Alarms    *Alarms
	Settings  *settings.Server
	Recovery  *recovery.Worker
	// Workloads and Backup must only be called through their Parts.
	Parts     *Parts
	Workloads *workloads.Manager
	Backup    *backup.Manager
	Metrics   *nodemetrics.Registry
	// VerifyOperator returns nil if the certificate's owner may read the status page.
	VerifyOperator func(*x509.Certificate) error
	// Stopping reports whether the node is shutting down.
	Stopping func() bool
	Log      *slog.Logger
}

// Serve serves health checks, metrics and the status page until ctx is canceled.
func (n *Node) Serve(ctx context.Context, ln net.Listener, access config.Page) error {
	page, tls := n.newPage(access)
	n.Log.Info("serving health checks, metrics and the status page", "http", ln.Addr().String())
	ctx, cancel := context.WithCancel(ctx)
	var plotting sync.WaitGroup
	defer plotting.Wait()
	defer cancel()
	plotting.Go(func() { n.plot(ctx, page.Plots) })
	pages := statuspage.Beside(monitor.NodePages(n.probes, n.Metrics.Handler()), page.Handler(ctx))
	return monitor.Serve(ctx, ln, tls, pages, n.Log)
}
