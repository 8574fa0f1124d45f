package daemon

import (
	"context"

	"kineshim/enroll/certs"
	"kineshim/internal/pki/clientcerts"
	pb "kineshim/proto"
)

// createEndpointRenewal creates the part that renews the CA of the etcd endpoint.
func (n *node) createEndpointRenewal(context.Context) (stop func() error, err error) {
	files := clientcerts.In(n.cfg.DataDir)
	n.renewer.Endpoint = &certs.EndpointRenewal{
		Store: n.certs, Other: n.cfg.Other(), Peer: pb.NewEndpointCAPeerClient(n.peer),
		// Only a serving primary's record is certain to be current.
		Alone: func() bool { return n.agent.Gate.Admits() && n.renewer.IsAlone() },
		Clients: certs.EndpointClients{
			Node: n.cfg.Name, Dir: files, UseOtherCA: n.cfg.ClientTLS.CertFile != files.ServerCert(),
			Services: certs.RunningServices,
			Connections: func() int {
				open, _ := n.limits.Clients.Count()
				return open
			},
		},
		Log: n.log,
	}
	return nil, nil
}
