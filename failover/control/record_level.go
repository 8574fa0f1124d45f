package control

import (
	"context"
	"fmt"

	"kineshim/failover/datanode"
	"kineshim/internal/record"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// RaiseLevel lets the record use features that only newer versions understand. The leading voter
// knows whether all members do.
func (s Server) RaiseLevel(ctx context.Context, in *pb.RaiseLevelRequest) (*pb.RaiseLevelResponse, error) {
	n := s.Node
	if otherLeads(ctx, n) {
		r, err := n.Peer.RaiseLevel(ctx, in)
		if r.GetDone() {
			awaitLevel(ctx, n, in.Level)
		}
		return r, answerOfLeader(n, err)
	}
	return raiseLevel(ctx, n, in)
}

// awaitLevel waits until this follower's record has the new level, so that its next status shows
// it.
func awaitLevel(ctx context.Context, n *datanode.Node, level uint32) {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	datanode.Await(ctx, func() bool {
		rec, _ := n.Store.Record()
		return rec.Level() >= level
	})
}

func raiseLevel(ctx context.Context, n *datanode.Node, in *pb.RaiseLevelRequest) (*pb.RaiseLevelResponse, error) {
	err := proposeForOperator(ctx, n, record.Command{Kind: record.Raise, Level: in.Level,
		Why: fmt.Sprintf("to level %d, by %s", in.Level, in.Operator)},
		func(r *record.Record) bool { return r.Level() >= in.Level })
	if status.Code(err) == codes.FailedPrecondition {
		return &pb.RaiseLevelResponse{Reason: status.Convert(err).Message()}, nil
	}
	return &pb.RaiseLevelResponse{Done: err == nil}, err
}
