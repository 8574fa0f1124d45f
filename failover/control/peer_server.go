package control

import (
	"context"

	"kineshim/failover/cutover"
	"kineshim/failover/datanode"
	"kineshim/failover/peer"
	pb "kineshim/proto"
)

// PeerServer is the gRPC service that the other data node calls.
type PeerServer struct {
	pb.UnimplementedPeerServer
	Node     *datanode.Node
	Enroller Enroller
}

// Exchange takes the other node's state and returns this one's.
func (s PeerServer) Exchange(_ context.Context, in *pb.NodeState) (*pb.NodeState, error) {
	return peer.Answer(s.Node, in)
}

// BeginRebuild permits the standby to destroy its data, or returns why not.
func (s PeerServer) BeginRebuild(_ context.Context, in *pb.BeginRebuildRequest) (*pb.BeginRebuildResponse, error) {
	var refusal string
	s.Node.Transact(func(v *datanode.View) { refusal = v.GrantRebuild(in, &v.Env) })
	if refusal == "" {
		s.Node.Log.Info("the standby is being rebuilt from this node", "node", in.Node)
	}
	return &pb.BeginRebuildResponse{Granted: refusal == "", Reason: refusal}, nil
}

// Migrate hands this primary's role to the standby and its new database.
func (s PeerServer) Migrate(stream pb.Peer_MigrateServer) error { return cutover.Yield(s.Node, stream) }

// Switchover handles an operator's request that reached the standby first.
func (s PeerServer) Switchover(ctx context.Context, in *pb.PromoteRequest) (*pb.PromoteResponse, error) {
	return switchOverOnRequest(ctx, s.Node, in)
}

// Replace handles an operator's request that reached the standby first.
func (s PeerServer) Replace(ctx context.Context, in *pb.ReplaceRequest) (*pb.ReplaceResponse, error) {
	if in.Node == s.Node.Other {
		return deferReplacement(s.Node, s.Enroller, in)
	}
	return replaceMember(ctx, s.Node, s.Enroller, in)
}

// SetPaused handles an operator's request that reached the other node first.
func (s PeerServer) SetPaused(ctx context.Context, in *pb.SetPausedRequest) (*pb.SetPausedResponse, error) {
	return setPaused(ctx, s.Node, in)
}

// Revoke handles an operator's request that reached the other node first.
func (s PeerServer) Revoke(ctx context.Context, in *pb.RevokeRequest) (*pb.RevokeResponse, error) {
	return revoke(ctx, s.Node, in)
}

// RaiseLevel handles an operator's request that reached the other node first.
func (s PeerServer) RaiseLevel(ctx context.Context, in *pb.RaiseLevelRequest) (*pb.RaiseLevelResponse, error) {
	return raiseLevel(ctx, s.Node, in)
}
