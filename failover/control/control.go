// Package control serves operators' requests: the gRPC service that shimctl calls, and the part of
// the peer service through which the other data node forwards requests.
package control

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kineshim/failover/cutover"
	"kineshim/failover/datanode"
	"kineshim/failover/report"
	"kineshim/internal/record"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Server is the gRPC service that shimctl calls.
type Server struct {
	pb.UnimplementedControlServer
	Node *datanode.Node
	// Restorer replaces all data by a snapshot; nil: this node can't.
	Restorer Restorer
	// Enroller is nil if this node can't enroll members.
	Enroller Enroller
	// SoleMember makes this node the only member; nil: it can't.
	SoleMember SoleMember
	// ClientAddress is the host:port of the etcd API for clients on this machine; "": not reported.
	ClientAddress string
}

// Status returns the cluster as this node sees it.
func (s Server) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	r := report.Status(s.Node, s.Node.View())
	r.ClientAddress = s.ClientAddress
	return r, nil
}

// Promote handles shimctl promote. With Force, it is a forced promotion (forced_promotion.go);
// otherwise a switchover (switchover.go), which the primary carries out. If this node isn't the
// primary, it forwards the request.
func (s Server) Promote(ctx context.Context, in *pb.PromoteRequest) (*pb.PromoteResponse, error) {
	n := s.Node
	rec, _ := n.Store.Record()
	switch {
	case in.Node != n.Self && in.Node != n.Other:
		return nil, status.Errorf(codes.InvalidArgument, "%q is not a data node; the data nodes are %s and %s",
			in.Node, n.Self, n.Other)
	case !rec.Initialized():
		return &pb.PromoteResponse{Reason: "the cluster is not initialized yet; see shimctl status"}, nil
	case in.Force:
		return forcePromotion(ctx, n, in)
	case rec.Primary == n.Self || rec.Primary == in.Node:
		return switchOverOnRequest(ctx, n, in)
	}
	r, err := n.Peer.Switchover(ctx, in)
	if err != nil && !notSent(err) {
		return nil, datanode.InDoubt("%s, the primary, was asked to switch over, but its response was lost (%s)",
			rec.Primary, status.Convert(err).Message())
	}
	if err != nil {
		return &pb.PromoteResponse{Reason: fmt.Sprintf(
			"the primary %s can't be reached for a switchover (%s). "+
				"If it is dead, failover is automatic while the cluster is armed; "+
				"otherwise, shimctl status on %s shows the next step",
			rec.Primary, status.Convert(err).Message(), in.Node)}, nil
	}
	return r, nil
}

// notSent reports whether a call never reached the other node.
func notSent(err error) bool {
	return status.Code(err) == codes.Unavailable && strings.Contains(strings.ToLower(err.Error()), "error while dialing")
}

// UpgradePostgres makes this standby take over with a database of another major version.
func (s Server) UpgradePostgres(q *pb.UpgradePostgresRequest, stream pb.Control_UpgradePostgresServer) error {
	return cutover.Upgrade(s.Node, q, stream)
}

// SetPaused pauses or resumes automatic failover.
func (s Server) SetPaused(ctx context.Context, in *pb.SetPausedRequest) (*pb.SetPausedResponse, error) {
	n := s.Node
	if otherLeads(ctx, n) {
		r, err := n.Peer.SetPaused(ctx, in)
		return r, answerOfLeader(n, err)
	}
	return setPaused(ctx, n, in)
}

func setPaused(ctx context.Context, n *datanode.Node, in *pb.SetPausedRequest) (*pb.SetPausedResponse, error) {
	kind := record.Resume
	if in.Paused {
		kind = record.Pause
	}
	err := proposeForOperator(ctx, n, record.Command{Kind: kind, Why: "by " + in.Operator},
		func(r *record.Record) bool { return r.Paused == in.Paused })
	return &pb.SetPausedResponse{}, err
}

// Revoke revokes an operator's certificates.
func (s Server) Revoke(ctx context.Context, in *pb.RevokeRequest) (*pb.RevokeResponse, error) {
	n := s.Node
	if otherLeads(ctx, n) {
		r, err := n.Peer.Revoke(ctx, in)
		return r, answerOfLeader(n, err)
	}
	return revoke(ctx, n, in)
}

func revoke(ctx context.Context, n *datanode.Node, in *pb.RevokeRequest) (*pb.RevokeResponse, error) {
	err := proposeForOperator(ctx, n, record.Command{Kind: record.Revoke, Node: in.Name, Why: "by " + in.Operator},
		func(r *record.Record) bool { return r.IsRevoked(in.Name) })
	return &pb.RevokeResponse{}, err
}

// electionWait is how long an operator's request waits for a leader. Once the network is back,
// there is one a moment later.
const electionWait = 4 * time.Second

// otherLeads waits up to electionWait until a data node leads, and reports whether it is the other
// one.
func otherLeads(ctx context.Context, n *datanode.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	var leader string
	datanode.Await(ctx, func() bool {
		leader = n.Store.Status().LeaderName
		return leader == n.Self || leader == n.Other
	})
	return leader == n.Other
}

// answerOfLeader turns the error of a request that was forwarded to the leader into the one that
// the operator gets.
func answerOfLeader(n *datanode.Node, err error) error {
	if status.Code(err) != codes.Unavailable {
		return err
	}
	return datanode.InDoubt("%s, the leader, was sent the request, but its response was lost (%s). "+
		"The command may have been recorded: check shimctl history, then run it again",
		n.Other, status.Convert(err).Message())
}

// proposeForOperator commits an operator's command, on the leading node, unless it is already in
// effect. Only a leader with a majority can know that it is: the record of a node that is cut off
// may be out of date.
func proposeForOperator(
	ctx context.Context, n *datanode.Node, c record.Command, already func(*record.Record) bool,
) error {
	st := n.Store.Status() // read before the record
	rec, _ := n.Store.Record()
	if rec.Initialized() && already(rec) && st.Leader && st.Barrier && st.LeaseLeft > 0 {
		return nil
	}
	c.Epoch, c.By, c.AtUnixMilli = rec.Epoch, n.Self, n.Now().UnixMilli()
	outcome, err := n.Store.Propose(ctx, c)
	switch outcome {
	case datanode.Done:
		return nil
	case datanode.Unknown:
		return datanode.InDoubt("the command may have been recorded (%v): check shimctl history, then run it again", err)
	}
	if !n.Store.Status().Leader {
		return status.Error(codes.FailedPrecondition, "there is no leader, so nothing can be recorded: "+
			"no majority is reachable, or an election is in progress. See shimctl status")
	}
	return status.Error(codes.FailedPrecondition, err.Error())
}

// History lists the events in the cluster's record.
func (s Server) History(context.Context, *pb.HistoryRequest) (*pb.HistoryResponse, error) {
	rec, _ := s.Node.Store.Record()
	r := &pb.HistoryResponse{}
	for _, e := range rec.Events() {
		r.Events = append(r.Events, &pb.HistoryEvent{AtUnixMilli: e.AtUnixMilli, Epoch: e.Epoch, Kind: string(e.Kind),
			Node: e.Node, Why: e.Why})
	}
	return r, nil
}
