package lostwrites

import (
	"context"
	"log/slog"

	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Server serves an archive. The changes include Secrets, so it belongs on the control socket only.
type Server struct {
	pb.UnimplementedLostWritesControlServer
	Archive *Archive
	Log     *slog.Logger
}

// Read streams each set, followed by its changes.
func (s Server) Read(_ *pb.ReadLostWritesRequest, stream pb.LostWritesControl_ReadServer) error {
	for _, set := range s.Archive.Sets() {
		if err := stream.Send(&pb.ReadLostWritesResponse{Item: &pb.ReadLostWritesResponse_Set{Set: set}}); err != nil {
			return err
		}
		err := s.Archive.readChanges(set.Id, func(c *pb.LostChange) error {
			return stream.Send(&pb.ReadLostWritesResponse{Item: &pb.ReadLostWritesResponse_Change{Change: c}})
		})
		if err != nil {
			return status.Errorf(codes.DataLoss, "read the lost writes %s: %v", set.Id, err)
		}
	}
	return nil
}

// Discard deletes a set.
func (s Server) Discard(_ context.Context, in *pb.DiscardLostWritesRequest) (*pb.DiscardLostWritesResponse, error) {
	if s.Archive.Set(in.Id) == nil {
		return nil, status.Errorf(codes.NotFound,
			"this node has no lost writes with the ID %q: see shimctl lost-writes list", in.Id)
	}
	if err := s.Archive.discard(in.Id); err != nil {
		return nil, status.Errorf(codes.Internal, "discard the lost writes %s: %v", in.Id, err)
	}
	s.Log.Warn("an operator discarded lost writes", "id", in.Id, "operator", in.Operator)
	return &pb.DiscardLostWritesResponse{}, nil
}
