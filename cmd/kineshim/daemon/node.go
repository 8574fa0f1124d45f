// Package daemon wires the parts of a data node together, and starts and stops them.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"kineshim/backup"
	"kineshim/backup/backupconfig"
	"kineshim/backup/recovery"
	"kineshim/databases"
	"kineshim/databases/applications"
	"kineshim/enroll"
	"kineshim/enroll/certs"
	"kineshim/enroll/passwords"
	"kineshim/enroll/replacement"
	"kineshim/failover"
	"kineshim/failover/gate"
	"kineshim/failover/shutdown"
	"kineshim/internal/config"
	"kineshim/internal/config/reload"
	"kineshim/internal/config/settings"
	"kineshim/internal/fsutil"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/pki/tlsfiles"
	"kineshim/internal/process/lifecycle"
	"kineshim/internal/process/service"
	"kineshim/internal/record"
	"kineshim/kineshim"
	"kineshim/kineshim/native/replica"
	"kineshim/node/etcdcluster"
	"kineshim/node/monitoring"
	"kineshim/node/peerguard"
	"kineshim/node/ports"
	"kineshim/node/vips"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/raftwitness"
	"kineshim/raftwitness/deathwatch"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/status/firewall"
	"kineshim/status/hostreport"
	"kineshim/status/members"
	"kineshim/vip/apibalancer"
	"kineshim/workloads"

	"google.golang.org/grpc"
)

const (
	// closeTimeout limits closing a PostgreSQL that has already been stopped.
	closeTimeout = 15 * time.Second
	// peerBackoff is the longest pause between attempts to connect to the other node, whose return
	// should be noticed quickly.
	peerBackoff = 200 * time.Millisecond
	// peerPing and peerPingTimeout detect a dead connection to the other node. gRPC sets
	// TCP_USER_TIMEOUT to peerPingTimeout. Without it, TCP would retry on the old connection for up
	// to two minutes after the network is back.
	peerPing, peerPingTimeout = 10 * time.Second, 2 * time.Second
	// peerWindow is the flow-control window for data from the other node, in bytes.
	peerWindow = 1 << 20
)

// Serve runs the node until ctx is canceled, then hands over its role and stops. After serve
// --alone and shimctl shutdown, the node restarts within this call.
func Serve(ctx context.Context, file *File, log *slog.Logger) error {
	service.OutliveLog()
	service.ClearAmbientCapabilities(log)
	service.ProtectSecrets(file.Config.DataDir, log)
	systemd := service.NewNotifier(log)
	defer systemd.Close()
	for {
		err := serveOnce(ctx, file, systemd, log)
		if !errors.Is(err, errRestartNode) || ctx.Err() != nil {
			return err
		}
		log.Warn("restarting the node", "reason", err)
	}
}

// serveOnce runs the node with the identity that is currently on disk.
func serveOnce(ctx context.Context, file *File, systemd *service.Notifier, log *slog.Logger) error {
	path, cfg := file.Path, file.Config
	// The start creates files, and needs the reserved inodes on a full disk. If releasing them
	// fails, the error will show when the first file is created.
	if released, _ := (&fsutil.InodeReserve{Dir: cfg.DataDir, Files: fsutil.DataReserve}).Adjust(); released {
		log.Warn("no free inodes: released the reserved ones", "dir", cfg.DataDir)
	}
	self := record.Member{Name: cfg.Name, Role: record.Data}
	id, err := member.LoadIdentity(cfg.DataDir)
	if errors.Is(err, member.ErrNotEnrolled) {
		switch waitErr := enroll.WaitForMembers(ctx, path, cfg, systemd, log); {
		case errors.Is(waitErr, join.ErrNoBootstrap) && member.HasRaftLog(cfg.DataDir):
			return incarnation.Damaged(err, self)
		case errors.Is(waitErr, join.ErrNoBootstrap):
			return fmt.Errorf("%w: create a cluster with kineshim init, or join one with kineshim join", err)
		case ctx.Err() != nil:
			return nil
		case waitErr != nil:
			return waitErr
		}
		id, err = member.LoadIdentity(cfg.DataDir)
	}
	if err != nil {
		return incarnation.Damaged(err, self)
	}
	if err := (join.Store{Dir: cfg.DataDir}).RemoveIfDamaged(); err != nil {
		return err
	}
	n, err := newNode(ctx, file, id, systemd, log)
	if err != nil {
		return err
	}
	err = n.run(ctx)
	shutDown := n.shutdown != nil && n.shutdown.HasBegun()
	if shutDown || errors.Is(err, errRestartNode) { // the restarted node locks the data directory again
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		err = errors.Join(err, n.pg.Close(closing))
	}
	if shutDown {
		return n.stayDown(ctx, err)
	}
	return err
}

// newNode reads the node's state from disk. It starts nothing.
func newNode(ctx context.Context, file *File, id member.Identity,
	systemd *service.Notifier, log *slog.Logger) (*node, error) {
	cfg, err := completed(file.Config, id)
	if err != nil {
		return nil, err
	}
	n := &node{
		file: file, fileMembers: file.Config.Members, cfgPath: file.Path, id: id,
		log: log, systemd: systemd, liveness: monitoring.NewLiveness(systemd),
		members: members.New(id), hosts: hostcache.Open(cfg.DataDir, log),
	}
	n.openConfig(cfg)
	cfg = n.config.Current()
	n.limits = ports.NewLimits(cfg, log)
	secrets, err := passwords.Load(cfg.DataDir)
	if err != nil {
		return nil, incarnation.Damaged(err, id.Self().Member)
	}
	if n.certs, err = certs.Load(cfg, id, log); err != nil {
		return nil, err
	}
	if n.pc, err = enroll.PostgresConfig(cfg, secrets, log); err != nil {
		return nil, err
	}
	n.pc.Hosts = n.hosts
	n.pc.TLS = n.certs.PostgresClient()
	if n.pg, err = pgserver.New(n.pc); err != nil {
		return nil, err
	}
	if err := n.pg.AcceptSettings(ctx); err != nil {
		return nil, err
	}
	own := cfg.ClientTLS
	if err := n.certs.IssueClientCertificates(&cfg, log); err != nil {
		return nil, err
	}
	if own.Enabled() { // the operator's certificate for the endpoint, with the cluster's for clients
		cfg.ClientTLS.CertFile, cfg.ClientTLS.KeyFile = own.CertFile, own.KeyFile
	}
	if n.clientTLS, err = openClientTLS(cfg, log); err != nil {
		return nil, err
	}
	n.cfg, n.servers.maxWait = cfg, cfg.MaxWait
	n.vips = &vips.Set{
		ClusterID: id.ClusterID, Hosts: n.hosts, Log: log,
		LastBacklog: func() time.Time { return n.endpoint.LastBacklog() },
	}
	return n, nil
}

// node holds the parts of a data node while they are wired together. It has no logic of its own.
type node struct {
	// Set by newNode.
	// cfg is the configuration at the start. config has the current values of keys that can change.
	cfg      config.Node
	config   *reload.Reloader[config.Node]
	settings *settings.Server
	file     *File
	cfgPath  string
	// fileMembers is the file's members section at the start.
	fileMembers map[string]config.Member
	id          member.Identity
	log         *slog.Logger
	systemd     *service.Notifier
	liveness    *monitoring.Liveness
	members     *members.List
	hosts       *hostcache.Cache
	limits      *ports.Limits
	certs       *certs.Store
	pg          *pgserver.Server
	pc          postgres.Config
	vips        *vips.Set
	// clientTLS is nil if the etcd endpoint has no TLS.
	clientTLS *tlsfiles.Source

	// Set as the components start.
	group      *lifecycle.Group
	listener   *transport.Listener
	parts      *monitoring.Parts
	deathwatch *deathwatch.Watch
	alarms     *monitoring.Alarms
	raft       *raftwitness.Node
	peer       *grpc.ClientConn // to the other data node
	peerGuard  peerguard.Guard
	observed   *monitoring.Node
	agent      *failover.Agent
	peerURLs   *etcdcluster.PeerURLs
	replica    *replica.Replica // nil with kine's engine
	endpoint   *kineshim.Endpoint
	renewer    *certs.Renewer
	workloads  *workloads.Manager
	backup     *backup.Manager
	hostFiles  *backupconfig.HostFiles
	recovery   *recovery.Worker
	enroller   *replacement.Service
	shutdown   *shutdown.Coordinator
	hostReport *hostreport.Store
	firewall   *firewall.Checker
	servers    servers
	// agentGate is for requests that reach the voter before the agent exists.
	agentGate atomic.Pointer[gate.Gate]
	// unfit has the cluster settings that are not in effect.
	unfit       atomic.Pointer[settings.Unfit]
	databaseAPI *databases.Primary
	// applications and balancer are replaced when their configuration changes.
	applications atomic.Pointer[applications.Server]
	packages     *applications.Packages
	addresses    atomic.Pointer[[]string] // see listAddresses
	balancer     atomic.Pointer[apibalancer.Balancer]
	stopping     atomic.Bool
}
