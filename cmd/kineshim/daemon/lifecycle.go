package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"kineshim/databases/applications"
	"kineshim/enroll"
	"kineshim/failover/actions"
	"kineshim/failover/control"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/pki/tlsfiles"
	"kineshim/internal/process/lifecycle"
	"kineshim/internal/process/memory"
	"kineshim/internal/process/service"
	"kineshim/internal/version"
	"kineshim/node/controlapi"
	"kineshim/node/monitoring"
	"kineshim/node/ports"
	"kineshim/node/replicationport"
	"kineshim/postgres/pgproxy"
	"kineshim/raftwitness"
	"kineshim/raftwitness/transport"
)

// stopTimeout is how long a clean stop can take: the handover, PostgreSQL's shutdown, and the rest.
// TimeoutStopSec in deploy/systemd/kineshim.service must not be shorter.
const stopTimeout = control.LeaveTimeout + actions.StopTimeout + 15*time.Second

// run starts all components, and stops them when ctx is canceled or one of them fails.
func (n *node) run(ctx context.Context) error {
	n.group, ctx = lifecycle.New(ctx, n.log)
	// Log this first, so that a reader can distinguish this process's messages from older ones.
	n.log.Info("starting kineshim",
		"node", n.cfg.Name, "server", n.id.ServerID, "cluster", n.id.ClusterID, "version", version.Version)
	err := n.start(ctx)
	if err == nil {
		n.log.Info("kineshim is running",
			"node", n.cfg.Name, "client", clientURLs(n.cfg), "control", n.cfg.ControlSocket)
		n.systemd.Ready()
		err = n.awaitStop(ctx)
	} else if errors.Is(err, context.Canceled) && errors.Is(context.Cause(ctx), context.Canceled) {
		err = nil // stopped while waiting for DNS
	}
	return n.group.Stop(err)
}

// start starts the components in order of dependency. They stop in reverse order.
func (n *node) start(ctx context.Context) error {
	g := n.group
	err := g.Start(ctx,
		g.RaisePriority, // first, because everything started later inherits it
		g.Worker(func(ctx context.Context) { memory.TuneHeap(ctx, memory.Here().Heap) }),
		n.awaitOwnAddresses,
		n.startRaftPort,
		n.createParts, // a second daemon has failed at the port, and leaves the files about crashes alone
		n.startDeathwatch,
		n.startVoter,
		g.Worker(func(ctx context.Context) { n.hosts.Run(ctx, n.dialedAddresses) }),
		g.Task(func(ctx context.Context) error { return n.liveness.WatchRaft(ctx, n.raft.CheckLiveness) }),
		n.startInterruptedJoins,
		n.startEndpoint, // these six create the parts that are started below
		n.createEndpointRenewal,
		n.createWorkloads,
		n.createBackup,
		n.createRecovery,
		n.createTakeoverChecks,
	)
	if err != nil {
		return err
	}
	return g.Start(ctx,
		g.Worker(n.listAddresses),
		n.startReplacements,
		n.startServers,
		n.addReloadableParts,
		n.config.Restartable(n.startVIPEtcd, "vip_etcd", "vips"),
		g.RetryListen(n.startRemoteControl),
		n.startReplication, // must run for as long as PostgreSQL
		g.Task(n.pg.LimitWAL),
		n.startReplica,
		// The monitor stops after the agent, to report the shutdown.
		n.config.Restartable(n.startMonitor, "http_listen", "page"),
		g.Task(n.vips.Run),
		n.config.Restartable(n.startBalancer, "apiserver"),
		n.config.Restartable(n.startApplications, "applications.port", "applications.listen", "applications.from",
			"applications.cert_file", "applications.key_file", "applications.accept_plain_text", "vips"),
		g.Task(n.peerURLs.Run),
		g.Task(n.renewer.RenewCertificates),
		g.Task(n.renewer.AdvanceCARenewals),
		g.Task(n.renewer.Endpoint.Run),
		g.Task(func(ctx context.Context) error { return n.renewer.WatchTrust(ctx, n.servers.reconnect) }),
		g.Task(func(ctx context.Context) error { return n.observed.ReportStatus(ctx, n.systemd) }),
		n.keepVoterForShutdown,
		g.Task(n.agent.Run),
		g.Worker(func(ctx context.Context) { n.alarms.ExchangeReports(ctx, n.observed) }),
		g.Optional(n.parts.Alarms, n.alarms.Notify),
		g.Optional(n.parts.Workloads, n.workloads.Run),
		g.Optional(n.parts.Backup, n.backup.Run),
		g.Worker(n.wakeVolumesJob),
		g.Optional(n.parts.PackageCheck, n.packages.Run),
		g.Optional(n.parts.FirewallCheck, n.firewall.Run),
		g.Optional(n.parts.RouteCheck, func(ctx context.Context) { n.alarms.Health.WatchRoutes(ctx, n.hosts.First) }),
		g.Worker(func(ctx context.Context) { n.observed.SuperviseParts(ctx) }),
		n.startReloads,
		n.config.Listen(n.cfg.DataDir, func(ln net.Listener) net.Listener { return controlapi.RefusePostgres(ln, n.log) }),
		g.Worker(func(context.Context) { n.settings.Run(ctx) }), // ends when the shutdown begins
		g.Worker(func(context.Context) { n.recovery.Run(ctx) }),
	)
}

// shutDown hands over a primary's role, unless the node has failed. It returns the failure, or nil
// for a regular stop.
func (n *node) shutDown(ctx context.Context) error {
	n.stopping.Store(true)
	n.systemd.ExtendWatchdog(stopTimeout)
	cause := context.Cause(ctx)
	if !errors.Is(cause, context.Canceled) {
		return cause
	}
	n.log.Info("stopping")
	n.systemd.Stopping(stopTimeout)
	leave, cancel := context.WithTimeout(context.WithoutCancel(ctx), control.LeaveTimeout)
	defer cancel()
	n.agent.Leave(leave, service.WhyStopping(leave, n.cfg.Name, enroll.UnitName), n.shutdown.ShortenReplay)
	n.servers.retire()
	return nil
}

func (n *node) startRaftPort(ctx context.Context) (stop func() error, err error) {
	ln, err := n.hosts.Listen(ctx, n.cfg.Self().Raft, transport.Listen)
	if err != nil {
		return nil, fmt.Errorf("members.%s.raft: %w", n.cfg.Name, err)
	}
	n.listener = transport.NewListener(ln, n.log)
	return func() error { n.listener.Close(); return nil }, nil
}

// createParts decides which optional parts are left out, and captures this process's crash.
func (n *node) createParts(context.Context) (stop func() error, err error) {
	n.parts = monitoring.OpenParts(n.cfg, n.log)
	return nil, nil
}

// startDeathwatch starts the deathwatch of this process. After a failure it isn't stopped: it
// notifies the other members as soon as this process has exited.
func (n *node) startDeathwatch(context.Context) (stop func() error, err error) {
	n.deathwatch = newDeathwatch(n.cfg, n.id, n.log)
	end := n.group.Go(n.deathwatch.Run)
	return func() error {
		if err := n.group.Err(); err != nil && !errors.Is(err, errRestartNode) {
			return nil
		}
		return end()
	}, nil
}

func (n *node) startVoter(context.Context) (stop func() error, err error) {
	n.alarms = monitoring.NewAlarms(n.cfg, n.id, n.members, n.parts.Alarms, n.log)
	n.raft, err = raftwitness.Open(raftwitness.Config{
		Dir:      n.id.LogDir(n.cfg.DataDir, filepath.Join(n.cfg.DataDir, "raft")),
		Identity: n.id, Credentials: n.certs.Credentials,
		Certify: n.certs.SignMemberRequest, Listener: n.listener, Log: n.log,
		Address: func(name string) string { return n.cfg.Members[name].Raft }, OnLead: n.deathwatch.Leads,
		Alarms: n.alarms.Answer, Journal: n.alarms.Journal,
		Report:   n.alarms.EncodedReport,
		Settings: n.settings.Answer, Dial: n.hosts.DialTimeout, Hosts: n.hosts,
	})
	if err != nil {
		return nil, err
	}
	n.members.SetVoter(n.raft)
	n.settings.Network = n.raft.SideChannel()
	return n.group.Go(n.raft.Run), nil
}

func (n *node) startReplica(context.Context) (stop func() error, err error) {
	if n.replica == nil {
		return nil, nil
	}
	end := n.group.Go(n.replica.Run)
	return func() error {
		err := end()
		n.replica.Close()
		return err
	}, nil
}

func (n *node) startReplication(context.Context) (stop func() error, err error) {
	port := &replicationport.Port{
		Config: n.cfg, PeerHost: n.pc.Peer.Host, Members: n.members, Certs: n.certs, Agent: n.agent, Postgres: n.pg,
		PeerConns: &n.servers.peerConns, Hosts: n.hosts, Limits: n.limits, Log: n.log,
	}
	return port.Start(n.group)
}

func (n *node) startApplications(context.Context) (stop func() error, err error) {
	cfg := n.config.Current()
	server := &applications.Server{
		RecordEvent: n.alarms.RecordEvent,
		Config:      cfg, Gate: n.agent.Gate, Postgres: n.pg, TLS: awaitApplicationTLS(cfg, n.log),
		VIPs: n.vips, Machines: machines{n}, Log: n.log,

		Listen:           func(address string) (net.Listener, error) { return ports.Listen(n.hosts, address) },
		CountConnections: func(r *pgproxy.Relay) { n.limits.AddCounter("applications", r) },
		PlainText:        n.plainTextPolicy(),
	}
	if stop, err = server.Start(n.group); err != nil {
		server = nil
	}
	n.applications.Store(server)
	return stop, err
}

func (n *node) applicationTLS() *tlsfiles.Source {
	if s := n.applications.Load(); s != nil {
		return s.TLS
	}
	return nil
}

// startMonitor serves health checks, metrics and the status page, if configured.
func (n *node) startMonitor(ctx context.Context) (stop func() error, err error) {
	cfg := n.config.Current()
	if cfg.HTTPListen == "" {
		return nil, nil
	}
	ln, err := n.hosts.Listen(ctx, cfg.HTTPListen, hostcache.ListenTCP)
	if err != nil {
		return nil, fmt.Errorf("http_listen: %w", err)
	}
	return n.group.Go(func(ctx context.Context) error { return n.observed.Serve(ctx, ln, cfg.Page) }), nil
}
