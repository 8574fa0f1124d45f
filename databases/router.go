package databases

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "kineshim/proto"
)

// Router implements Databases on the control socket, by passing each call to the primary.
type Router struct {
	pb.UnimplementedDatabasesServer
	Own  *Primary
	Peer pb.DatabasesClient
}

// Create implements Databases.
func (r Router) Create(ctx context.Context, in *pb.CreateDatabaseRequest) (*pb.DatabaseLogin, error) {
	return route(ctx, r, in, r.Own.Create, r.Peer.Create)
}

// Login implements Databases.
func (r Router) Login(ctx context.Context, in *pb.DatabaseRequest) (*pb.DatabaseLogin, error) {
	return route(ctx, r, in, r.Own.Login, r.Peer.Login)
}

// List implements Databases.
func (r Router) List(ctx context.Context, in *pb.ListDatabasesRequest) (*pb.ListDatabasesResponse, error) {
	return route(ctx, r, in, r.Own.List, r.Peer.List)
}

// Drop implements Databases.
func (r Router) Drop(ctx context.Context, in *pb.DatabaseRequest) (*pb.DatabaseNotes, error) {
	return route(ctx, r, in, r.Own.Drop, r.Peer.Drop)
}

// Permission implements Databases. Each server's job asks every minute, with or without a primary.
func (r Router) Permission(ctx context.Context, in *pb.DatabasePermissionRequest) (*pb.DatabasePermission, error) {
	return r.Own.Permission(ctx, in)
}

// Permit implements Databases.
func (r Router) Permit(ctx context.Context, in *pb.PermitDatabasesRequest) (*pb.DatabasePermission, error) {
	return route(ctx, r, in, r.Own.Permit, r.Peer.Permit)
}

// Declare implements Databases.
func (r Router) Declare(ctx context.Context, in *pb.DeclareDatabaseRequest) (*pb.DeclareDatabaseResponse, error) {
	return route(ctx, r, in, r.Own.Declare, r.Peer.Declare)
}

func route[In, Out any](ctx context.Context, r Router, in In, own func(context.Context, In) (Out, error),
	peer func(context.Context, In, ...grpc.CallOption) (Out, error)) (Out, error) {
	if r.Own.Data.IsPrimary() {
		return own(ctx, in)
	}
	out, err := peer(ctx, in)
	return out, fromPeer(err)
}

// fromPeer rewords the error that shimctl would attribute to this node.
func fromPeer(err error) error {
	if s := status.Convert(err); s.Code() == codes.Unavailable {
		return fmt.Errorf("no response from the other server (%s), so the outcome is unknown: "+
			"see shimctl status, and run this again", s.Message())
	}
	return err
}
