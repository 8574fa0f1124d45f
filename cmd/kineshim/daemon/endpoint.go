package daemon

import (
	"context"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"time"

	"kineshim/cmd/kineshim/voterstore"
	"kineshim/enroll/certs"
	"kineshim/failover"
	"kineshim/failover/cutover"
	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/lostwrites"
	"kineshim/internal/config"
	"kineshim/internal/disk"
	"kineshim/internal/health"
	"kineshim/internal/process/memory"
	"kineshim/internal/version"
	"kineshim/kineshim"
	"kineshim/kineshim/kine"
	"kineshim/kineshim/native"
	"kineshim/kineshim/native/compaction"
	"kineshim/kineshim/native/replica"
	"kineshim/node/controlapi"
	"kineshim/node/etcdcluster"
	"kineshim/node/monitoring"
	pb "kineshim/proto"
	"kineshim/status/monitor/nodemetrics"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"
)

// startEndpoint connects to the other data node, and creates the agent, the etcd endpoint and the
// parts that depend on them.
func (n *node) startEndpoint(context.Context) (stop func() error, err error) {
	peer, err := n.dialPeer()
	if err != nil {
		return nil, err
	}
	n.peer = peer
	if err := n.buildEndpoint(peer); err != nil {
		return nil, errors.Join(err, peer.Close())
	}
	n.shutdown = n.newShutdown()
	n.renewer = &certs.Renewer{
		Store: n.certs, Config: n.cfg, ClusterID: n.id.ClusterID, Members: n.members, Voter: n.raft, Postgres: n.pg,
		Peer: peer, Log: n.log,
	}
	n.observed.Agent, n.observed.Endpoint, n.observed.Replica = n.agent, n.endpoint, n.replica
	return func() error { n.endpoint.Close(); peer.Close(); return nil }, nil
}

// newObserved creates the metrics, which the endpoint needs. startEndpoint sets the missing fields.
func (n *node) newObserved() *monitoring.Node {
	o := &monitoring.Node{
		Config: n.cfg, ClusterID: n.id.ClusterID, Voter: n.raft, RaftPort: n.listener, VIPs: n.vips, Limits: n.limits,
		Certs: n.certs, ClientTLS: n.clientTLS, ApplicationTLS: n.applicationTLS, Alarms: n.alarms,
		Current: n.config.Current, Parts: n.parts,
		BulkWrite: func() health.Condition { return n.applications.Load().Condition() },
		Settings:  n.settings, Isolation: n.isolationConditions, Stopping: n.stopping.Load, Log: n.log,
		VerifyOperator: func(c *x509.Certificate) error {
			return controlapi.VerifyOperator(c, n.certs.Credentials, n.members.IsRevoked)
		},
	}
	o.Metrics = nodemetrics.New(o.Sample)
	return o
}

// buildEndpoint creates the agent and the etcd endpoint, which depend on each other.
func (n *node) buildEndpoint(peer *grpc.ClientConn) error {
	lost, err := lostwrites.Open(filepath.Join(n.cfg.DataDir, "lost-writes"), n.pc.DataDir)
	if err != nil {
		return err
	}
	n.observed = n.newObserved()
	n.agent = failover.New(datanode.Config{
		Self: n.cfg.Name, Other: n.cfg.Other(), Witness: n.cfg.WitnessName(), Founder: n.id.IsFounder(),
		Timing: decide.Timing{
			Silence: n.id.Promise, ReplicationStall: n.cfg.Timing.ReplicationStall,
			WitnessLostAfter: n.cfg.Timing.WitnessLostAfter, RestartWait: n.cfg.Timing.RestartWait,
		},
		UnpacedScrubs: os.Getenv("KINESHIM_TEST_UNPACED_SCRUBS") == "1",
		AlwaysRewinds: os.Getenv("KINESHIM_TEST_ALWAYS_REWINDS") == "1",
		ServerID:      n.id.ServerID, ClusterID: n.id.ClusterID, Members: n.id.Members(), Version: version.Version,
		Store: voterstore.Store{Node: n.raft}, Postgres: datanode.Server{Server: n.pg}, LostWrites: lost,
		Disk: &disk.Watch{Dir: n.cfg.DataDir, Data: n.pc.DataDir}, DataDir: n.cfg.DataDir,
		DiskName: disk.Name(n.cfg.DataDir), MemoryBytes: memory.Here().Total,
		Copies: cutover.Copies{
			Server: n.pg, New: n.newPostgresSuccessor, DataDir: n.cfg.DataDir, PostgresDir: n.pc.DataDir,
		},
		Peer: pb.NewPeerClient(peer), PeerLink: peer, PeerAddress: n.cfg.Members[n.cfg.Other()].Peer,
		ClientURLs: n.cfg.ClientURLs(), ClientAdvice: n.certs.Advice, Addresses: n.listedAddresses,
		Ports: n.unservedPorts, CollationChanged: func() bool { return n.collationCondition().Fails() },
		VIPs: n.vips.States, VIPConnections: n.vips.Connections, Heartbeat: n.liveness.AgentAlive, Log: n.log,
	})
	n.agentGate.Store(n.agent.Gate)
	if err := n.vips.Attach(n.agent, n.cfg); err != nil {
		return err
	}
	n.peerURLs = etcdcluster.OpenPeerURLs(n.cfg.DataDir, n.agent.PeerClientURLs, n.log)
	clusterID, memberID := etcdcluster.ID(n.id.ClusterID), etcdcluster.ID(n.id.ServerID)
	options := kineshim.Options{
		Node: n.cfg.Name, Gate: n.agent.Gate, Router: n.agent, Log: n.log,
		HeaderInfo: func() kineshim.HeaderInfo {
			return kineshim.HeaderInfo{ClusterID: clusterID, MemberID: memberID, RaftTerm: n.raft.Term()}
		},
		MaxRequestBytes: n.cfg.Native.MaxRequestBytes, MaxWait: n.cfg.MaxWait,
		Answered: n.observed.Metrics.Answered, Streamed: n.observed.Metrics.Streamed,
		Restarting:  n.alarms.RecordEngineRestart,
		DialOptions: n.peerDialOptions(),
	}
	if n.cfg.Engine == config.EngineKine {
		options.Engine = kine.StartUnlessProtected
	} else {
		n.replica = n.newReplica()
		options.Engine, options.Replica = n.replica.Factory(), n.replica
	}
	if n.endpoint, err = kineshim.New(options); err != nil {
		return err
	}
	n.agent.Engine = agentEngine{
		e: n.endpoint, replica: n.replica, pg: n.pg, socketDir: n.cfg.Postgres.SocketDir, port: n.pc.Port, log: n.log,
	}
	return nil
}

// newReplica creates this node's replica for the native engine.
func (n *node) newReplica() *replica.Replica {
	cluster := &etcdcluster.Cluster{
		Config: n.cfg, Identity: n.id, List: n.members, Voter: n.raft, Agent: n.agent, PeerURLs: n.peerURLs,
	}
	return replica.New(replica.Config{
		Engine: native.Config{
			Cluster: cluster, CacheBytes: n.cfg.Native.CacheBytes, MaxRequestBytes: n.cfg.Native.MaxRequestBytes,
			MaxTxnOps: n.cfg.Native.MaxTxnOps, Retention: n.cfg.Native.AutoCompactionRetention, DataDir: n.pc.DataDir,
			CompactionBatch: compaction.DefaultBatch, Memory: n.smallerMemory,
			AskPrimary: func(ctx context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
				return n.endpoint.AskPrimary(ctx, r)
			},
			Suspect: n.agent.Suspect, Measures: n.observed.Measures(), Backlog: n.pg.CommitBacklog,
		},
		DSN: n.pg.KineDSN(n.cfg.Postgres.SocketDir), StandbyLife: n.agent.StandbyLife, Log: n.log,
		Primary: func() (string, <-chan struct{}) {
			r := n.agent.Route()
			return r.Target, r.Done
		},
		Conn: func(target string) (grpc.ClientConnInterface, error) { return n.endpoint.PeerConn(target) },
	})
}

// peerDialOptions apply to every connection to the other data node.
func (n *node) peerDialOptions() []grpc.DialOption {
	return append(n.peerGuard.DialOptions(),
		grpc.WithTransportCredentials(n.peerCredentials()), grpc.WithContextDialer(n.hosts.DialContext))
}

// dialPeer connects to the other data node.
func (n *node) dialPeer() (*grpc.ClientConn, error) {
	options := append(n.peerDialOptions(),
		grpc.WithNoProxy(), // proxies in the environment are for webhooks
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: peerBackoff / 4, Multiplier: 1.6, MaxDelay: peerBackoff},
			MinConnectTimeout: time.Second,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: peerPing, Timeout: peerPingTimeout, PermitWithoutStream: true,
		}),
		// A dynamic window would cost a ping for nearly every response.
		grpc.WithStaticStreamWindowSize(peerWindow), grpc.WithStaticConnWindowSize(peerWindow))
	return grpc.NewClient("passthrough:///"+n.cfg.Members[n.cfg.Other()].Peer, options...)
}
