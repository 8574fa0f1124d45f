package daemon

import (
	"context"
	"errors"
	"fmt"

	"kineshim/backup"
	"kineshim/databases"
	"kineshim/enroll"
	"kineshim/enroll/certs"
	"kineshim/failover/control"
	"kineshim/failover/shutdown"
	"kineshim/internal/config"
	"kineshim/internal/netio/serverswap"
	"kineshim/node/controlapi"
	"kineshim/node/ports"
	pb "kineshim/proto"

	"google.golang.org/grpc"
)

// startServers starts the servers for the other data node, for shimctl, and for etcd clients.
func (n *node) startServers(context.Context) (stop func() error, err error) {
	n.databaseAPI = &databases.Primary{
		Data: n.databases(), Settings: n.settings, File: n.config.File, Current: n.config.Current,
		Server: n.applications.Load, Log: n.log,
	}
	for _, listen := range []func() error{n.listenForPeer, n.listenForControl, n.listenForClients} {
		if err := listen(); err != nil {
			return nil, errors.Join(err, n.servers.stop())
		}
	}
	return n.servers.stop, nil
}

func (n *node) listenForPeer() error {
	key := "members." + n.cfg.Name + ".peer"
	ln, err := ports.ListenForPeer(n.hosts, n.cfg.Self().Peer)
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	peer := serverswap.New(n.newPeerServer)
	n.servers.verifying = append(n.servers.verifying, peer)
	n.servers.serve(n.group, peer, n.limits.Wrap(n.limits.Peers, ln, key), key)
	return nil
}

func (n *node) listenForControl() error {
	const key = "control_socket"
	ln, err := enroll.ListenControl(n.cfg.ControlSocket)
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	ln = n.limits.Wrap(n.limits.Control, controlapi.RefusePostgres(ln, n.log), key)
	n.servers.serve(n.group, n.controlAPI().LocalServer(), ln, key)
	return nil
}

func (n *node) controlAPI() *controlapi.API {
	return &controlapi.API{
		Config: n.cfg, Identity: n.id,
		ClientAddress: config.DialAddress(n.cfg.ClientAddresses()[0].HostPort),
		Members:       n.members, Agent: n.agent, Endpoint: n.endpoint, Renewer: n.renewer, Alarms: n.alarms.Service,
		Settings: n.settings, File: n.config.File, Workloads: n.workloads, Backup: n.backup, Shutdown: n.shutdown,
		SoleMember: soleMember(n.cfg, n.raft, n.group), Enroller: n.enroller, Complete: n.observed.Complete, Log: n.log,
		HostFiles: n.hostFiles, Parts: n.parts,
		Usage:      controlapi.Usage{DSN: n.pg.KineDSN(n.cfg.Postgres.SocketDir), PaceWAL: n.pg.PaceWAL},
		HostReport: n.hostReport, Databases: databases.Router{Own: n.databaseAPI, Peer: pb.NewDatabasesClient(n.peer)},
	}
}

// startRemoteControl starts the server for operators on other machines.
func (n *node) startRemoteControl(context.Context) (stop func() error, err error) {
	const key = "control_listen"
	if n.cfg.ControlListen == "" {
		return nil, nil
	}
	ln, err := ports.ListenForPeer(n.hosts, n.cfg.ControlListen)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	remote := n.controlAPI().RemoteServer(&n.servers.operatorConns)
	go serveOrFail(n.group, remote, n.limits.Wrap(n.limits.Remote, ln, key), key)
	return func() error { remote.Stop(); return nil }, nil
}

// newPeerServer creates a server for the other data node.
func (n *node) newPeerServer() serverswap.Successor {
	identity := n.servers.peerConns.Credentials(n.certs.Credentials.Server(n.members.IsDataNode))
	options := append(n.peerGuard.ServerOptions(), n.endpoint.PeerServerOptions()...)
	peer := grpc.NewServer(append(options, grpc.Creds(identity))...)
	n.endpoint.Register(peer)
	pb.RegisterPeerServer(peer, control.PeerServer{Node: n.agent.Node, Enroller: n.enroller})
	pb.RegisterAuthorityPeerServer(peer, certs.PeerServer{Renewer: n.renewer})
	pb.RegisterEndpointCAPeerServer(peer, certs.EndpointServer{Renewal: n.renewer.Endpoint})
	pb.RegisterApiServerPeerServer(peer, n.watchReporter())
	pb.RegisterPortsPeerServer(n.parts.FirewallCheck.Registrar(peer), n.firewall)
	pb.RegisterShutdownPeerServer(peer, shutdown.PeerServer{Coordinator: n.shutdown})
	pb.RegisterBackupPeerServer(n.parts.Backup.Registrar(peer), backup.PeerServer{Manager: n.backup})
	pb.RegisterHostFilesPeerServer(peer, n.hostFiles)
	pb.RegisterDatabasesServer(peer, n.databaseAPI)
	if n.replica != nil {
		pb.RegisterReadsServer(peer, n.endpoint.Reads())
		pb.RegisterReplicationServer(peer, n.replica)
	}
	return serverswap.GRPC{Server: peer}
}
