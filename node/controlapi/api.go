// Package controlapi serves the API that shimctl uses: all of it on the local control socket, and
// a subset to operators on other machines.
package controlapi

import (
	"context"
	"io"
	"log/slog"

	"kineshim/backup"
	"kineshim/enroll/certs"
	"kineshim/failover"
	"kineshim/failover/control"
	"kineshim/failover/lostwrites"
	"kineshim/failover/shutdown"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/pki/grpctls"
	"kineshim/internal/process/optional"
	"kineshim/kineshim"
	"kineshim/kineshim/engine"
	"kineshim/node/monitoring"
	pb "kineshim/proto"
	"kineshim/raftwitness/member"
	"kineshim/status/alarm"
	"kineshim/status/hostreport"
	"kineshim/status/members"
	"kineshim/workloads"

	"google.golang.org/grpc"
)

// API connects the control services to the parts of a running node.
type API struct {
	Config   config.Node
	Identity member.Identity
	// ClientAddress is where a client on this machine reaches the etcd API.
	ClientAddress string
	Members       *members.List
	Agent         *failover.Agent
	Endpoint      *kineshim.Endpoint
	Renewer       *certs.Renewer
	Alarms        *alarm.Service
	Settings      *settings.Server
	Shutdown      *shutdown.Coordinator
	Workloads     *workloads.Manager
	Backup        *backup.Manager
	HostFiles     pb.HostFilesControlServer
	HostReport    *hostreport.Store
	Databases     pb.DatabasesServer
	Usage         Usage
	// Parts decides whether Alarms, Workloads and Backup may be called.
	Parts *monitoring.Parts
	// Complete adds the health report to the agent's status.
	Complete func(*pb.StatusResponse)
	// File returns the values of the configuration file that are in effect.
	File       func() config.Node
	SoleMember control.SoleMember
	Enroller   control.Enroller
	Log        *slog.Logger
}

// LocalServer creates the server for the control socket. It includes the etcd API, so that shimctl
// needs neither an address nor a certificate.
func (a *API) LocalServer() *grpc.Server {
	s := grpc.NewServer(a.Endpoint.ControlServerOptions()...)
	a.Endpoint.Register(s)
	pb.RegisterControlServer(s, a.control())
	pb.RegisterAuthorityControlServer(s, certs.ControlServer{Renewer: a.Renewer})
	pb.RegisterEndpointCAControlServer(s, certs.EndpointServer{Renewal: a.Renewer.Endpoint})
	pb.RegisterAlarmControlServer(a.Parts.Alarms.Registrar(s), alarmControl{alarms: a.Alarms})
	pb.RegisterSettingsControlServer(s, settingsControl{settings: a.Settings, file: a.File})
	pb.RegisterShutdownControlServer(s, shutdown.ControlServer{Coordinator: a.Shutdown})
	pb.RegisterWorkloadsControlServer(a.Parts.Workloads.Registrar(s), workloads.Server{Manager: a.Workloads})
	pb.RegisterBackupControlServer(a.Parts.Backup.Registrar(s), backup.ControlServer{Manager: a.Backup})
	pb.RegisterHostFilesControlServer(s, a.HostFiles)
	pb.RegisterDatabasesServer(s, a.Databases)
	pb.RegisterHostChecksControlServer(s, a.HostReport)
	pb.RegisterUsageControlServer(s, a.Usage)
	pb.RegisterProfilesControlServer(s, profilesControl{})
	pb.RegisterLostWritesControlServer(s, lostwrites.Server{Archive: a.Agent.LostWrites, Log: a.Log})
	return s
}

// RemoteServer creates the server for operators on other machines. conns tracks its connections.
func (a *API) RemoteServer(conns *grpctls.PeerConns) *grpc.Server {
	identity := conns.Credentials(a.Renewer.Store.Credentials.Server(isOperator))
	s := grpc.NewServer(append(operatorOptions(a.Members.IsRevoked, a.Log), grpc.Creds(identity))...)
	pb.RegisterControlServer(s, a.control())
	return s
}

func (a *API) control() pb.ControlServer {
	return controlWithHealth{
		complete: a.Complete, alarms: a.Alarms, alarmsPart: a.Parts.Alarms,
		Node: a.Agent.Node, Restorer: restorer{endpoint: a.Endpoint, dir: a.Config.DataDir},
		ClientAddress: a.ClientAddress, SoleMember: a.SoleMember, Enroller: a.Enroller,
	}
}

type controlWithHealth struct {
	control.Server
	complete   func(*pb.StatusResponse)
	alarms     *alarm.Service
	alarmsPart *optional.Part
}

func (c controlWithHealth) Status(ctx context.Context, in *pb.StatusRequest) (*pb.StatusResponse, error) {
	st, err := c.Server.Status(ctx, in)
	if err == nil {
		c.complete(st)
	}
	return st, err
}

// restorer adapts the endpoint's restore to the control server. Snapshots are stored in the data
// directory until they are verified, because a temporary directory may be in memory or too small.
type restorer struct {
	endpoint *kineshim.Endpoint
	dir      string
}

func (r restorer) Restore(ctx context.Context, snapshot io.Reader,
	o control.RestoreOptions) (keys, revision int64, err error) {
	done, err := r.endpoint.Restore(ctx, snapshot,
		engine.RestoreOptions{Replace: o.Replace, Bump: !o.KeepRevision, TempDir: r.dir})
	return done.Keys, done.Revision, err
}
