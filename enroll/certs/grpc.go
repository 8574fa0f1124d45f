package certs

import (
	"context"

	"kineshim/internal/pki"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// PeerServer serves the other data node.
type PeerServer struct {
	pb.UnimplementedAuthorityPeerServer
	Renewer *Renewer
}

// Take takes the first step on this node.
func (p PeerServer) Take(ctx context.Context, in *pb.TakeAuthorityRequest) (*pb.TakeAuthorityResponse, error) {
	next, err := pki.DecodeAuthority(in.GetAuthority())
	if err == nil {
		err = p.Renewer.takeAuthority(ctx, next)
	}
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return &pb.TakeAuthorityResponse{}, nil
}

// ControlServer serves operators on this machine.
type ControlServer struct {
	pb.UnimplementedAuthorityControlServer
	Renewer *Renewer
}

// Renew starts a renewal unless one is in progress, and advances it.
func (c ControlServer) Renew(ctx context.Context, in *pb.RenewAuthorityRequest) (*pb.RenewAuthorityResponse, error) {
	s := c.Renewer.Store
	if !in.GetFollow() && s.authorities.next.Load() == nil && !s.Credentials.Renewing() {
		if name := c.Renewer.notJoined(); name != "" {
			return nil, status.Errorf(codes.FailedPrecondition,
				"%[1]s was enrolled and has not joined yet, and a renewal would invalidate its enrolment file. "+
					"Let it join first, or run shimctl node replace %[1]s, which also renews the certificates and "+
					"creates a new file", name)
		}
		c.Renewer.Log.Warn("operator request: renew the cluster's certificate authority", "operator", in.GetOperator())
		if err := c.Renewer.beginAuthority(ctx); err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
	}
	return &pb.RenewAuthorityResponse{Waiting: c.Renewer.advanceAuthority(ctx)}, nil
}

// EndpointServer serves the renewal of the etcd endpoint's CA: Exchange to the other data node, and Confirm to
// operators on this machine.
type EndpointServer struct {
	pb.UnimplementedEndpointCAPeerServer
	pb.UnimplementedEndpointCAControlServer
	Renewal *EndpointRenewal
}

// Exchange implements the RPC.
func (s EndpointServer) Exchange(_ context.Context, in *pb.EndpointCAProgress) (*pb.EndpointCAProgress, error) {
	own, err := s.Renewal.answer(in)
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	return own, nil
}

// Confirm implements the RPC.
func (s EndpointServer) Confirm(ctx context.Context, in *pb.ConfirmClientsRequest) (*pb.ConfirmClientsResponse, error) {
	s.Renewal.Log.Warn("operator request: confirm that the etcd clients have restarted", "operator", in.GetOperator())
	wasNeeded, err := s.Renewal.confirm(ctx)
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return &pb.ConfirmClientsResponse{WasNeeded: wasNeeded}, nil
}
