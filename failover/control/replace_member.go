package control

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

// replaceTimeout limits the wait until the record says solo, which a replacement requires: one
// proposal, and what that may have to wait for.
const replaceTimeout = 15 * time.Second

// Enroller creates what a machine needs to take a member's place.
type Enroller interface {
	// NewServerID generates a server ID for the named member, which may be a remote witness.
	NewServerID(name string, remote bool) string
	// Enroll adds the requested file and token to the response, for a member that has just got a new
	// server ID in the record.
	Enroll(rec *record.Record, q *pb.ReplaceRequest, r *pb.ReplaceResponse) error
	// Defer adds a token to the response. The member is only replaced when it is used.
	Defer(q *pb.ReplaceRequest, r *pb.ReplaceResponse) error
}

var errNoEnroller = status.Error(codes.Unimplemented, "this node can't enroll members")

// Replace gives a lost member a new identity. If this node isn't the primary, it forwards the
// request.
func (s Server) Replace(ctx context.Context, in *pb.ReplaceRequest) (*pb.ReplaceResponse, error) {
	n := s.Node
	if rec, _ := n.Store.Record(); rec.Primary == n.Self && n.Store.Status().Void == "" {
		return replaceMember(ctx, n, s.Enroller, in)
	}
	r, err := n.Peer.Replace(ctx, in)
	switch code := status.Code(err); {
	case code == codes.Unavailable && (in.Check || notSent(err)):
		return &pb.ReplaceResponse{Reason: fmt.Sprintf("%s is not the primary, and can't reach %s (%s). "+
			"Run this on %[2]s, or see shimctl status", n.Self, n.Other, status.Convert(err).Message())}, nil
	case code == codes.Unavailable:
		return nil, datanode.InDoubt("%s may have been replaced, but the response of %s was lost (%s): run this again",
			in.Node, n.Other, status.Convert(err).Message())
	}
	return r, err
}

func replaceMember(
	ctx context.Context, n *datanode.Node, e Enroller, in *pb.ReplaceRequest,
) (*pb.ReplaceResponse, error) {
	if e == nil {
		return nil, errNoEnroller
	}
	r := mayReplace(n, in)
	if !r.Done || in.Check {
		return r, nil
	}
	r.ServerId = e.NewServerID(in.Node, r.Remote)
	rec, err := replace(ctx, n, in, r)
	if err != nil || rec == nil {
		r.Done = false
		return r, err
	}
	if err := e.Enroll(rec, in, r); err != nil {
		return nil, status.Errorf(codes.Internal,
			"%s is %s now, but its enrollment could not be created: %v. Run this again", in.Node, r.ServerId, err)
	}
	return r, nil
}

// deferReplacement handles the standby's request to replace itself. A replacement would close the
// connection that carries the response, so it waits until the token is used.
func deferReplacement(n *datanode.Node, e Enroller, in *pb.ReplaceRequest) (*pb.ReplaceResponse, error) {
	if e == nil {
		return nil, errNoEnroller
	}
	r := mayReplace(n, in)
	if r.Done && in.TokenValidMs <= 0 {
		r.Done, r.Reason = false, "only the primary can create an enrollment file for "+in.Node+": run this on "+n.Self
	}
	if !r.Done || in.Check {
		return r, nil
	}
	if err := e.Defer(in, r); err != nil {
		r.Done, r.Reason = false, err.Error()
	}
	return r, nil
}

// ReplaceAs gives a member the server ID, in place of the old one. After an error, the outcome may
// be unknown.
func ReplaceAs(ctx context.Context, n *datanode.Node, q *pb.ReplaceRequest, oldServerID, serverID string) error {
	r := mayReplace(n, q)
	if r.Done {
		r.OldServerId, r.ServerId = oldServerID, serverID
		if rec, err := replace(ctx, n, q, r); err != nil || rec != nil {
			return err
		}
	}
	return errors.New(r.Reason)
}

// mayReplace returns whether the member may be replaced at the moment, or the reason why not.
func mayReplace(n *datanode.Node, q *pb.ReplaceRequest) *pb.ReplaceResponse {
	v := n.View()
	in := &v.In
	r := &pb.ReplaceResponse{IssuesTokens: true}
	no := func(format string, args ...any) *pb.ReplaceResponse {
		r.Reason = fmt.Sprintf(format, args...)
		return r
	}
	m, ok := in.Record.Member(q.Node)
	r.OldServerId, r.Role = m.ServerID, string(m.Role)
	heard, last := memberAlive(v, q.Node)
	r.Alive = heard
	third := n.Other
	if q.Node == n.Other {
		third = n.Witness
	}
	other, _ := in.Record.Member(third)
	switch {
	case in.Raft.Void != "":
		return no("%s itself is excluded from the cluster: %s", n.Self, in.Raft.Void)
	case !in.Record.Initialized():
		return no("the cluster is not initialized yet")
	case !ok:
		return no("there is no member %q", q.Node)
	case q.Node == in.Record.Primary:
		return no("%s is the primary: make the other node the primary first (shimctl promote)", q.Node)
	case in.Record.Primary != n.Self:
		return no("only the primary can replace members: run this on %s", in.Record.Primary)
	case !isAddress(q.Address):
		return no("%q is not host:port", q.Address)
	case v.Requests.Replace != "":
		return no("%s is being replaced at the moment", v.Requests.Replace)
	case third == n.Other && refusesOther(v):
		return no("%s", v.Raft.Apart[third])
	case !in.Raft.Leads() || in.Local.Role != decide.Primary:
		return no("%s has no majority, or isn't serving. %s must be reachable, because a majority has to record "+
			"the change. If %s is permanently lost too, use shimctl serve --alone", n.Self, third, third)
	case heard && !q.Alive:
		return no("%s is alive (%s) and needs no replacement. To replace it anyway, add --yes: it is removed first",
			q.Node, last)
	case v.Raft.Exclusions[third] == healthcode.NotJoined:
		return no("%s was replaced, and has not joined yet. Join it first", third)
	case !other.Lost && !voterAnswers(&v.Raft, third):
		return no("%s does not respond. Without %s, only %s and %s are left, and both must agree to admit "+
			"the new member. Bring %s back first; if it is permanently lost too, use shimctl serve --alone",
			third, q.Node, n.Self, third, third)
	}

	r.Remote, r.Reason = becomesRemote(m, q), placementRefusal(m, q)
	r.Done = r.Reason == ""
	return r
}

// isAddress accepts "" and host:port.
func isAddress(address string) bool {
	if address == "" {
		return true
	}
	_, _, err := net.SplitHostPort(address)
	return err == nil
}

// voterAnswers reports whether the other voter has responded to this leader recently.
func voterAnswers(s *state.RaftStatus, name string) bool {
	age, ok := s.Heard[name]
	return ok && age < state.VoterReachable && s.Apart[name] == ""
}

// memberAlive reports whether the member is participating at the moment, and how that is known.
func memberAlive(v *datanode.View, node string) (bool, string) {
	s, in := &v.Raft, &v.In
	if s.Apart[node] != "" {
		return false, s.Apart[node]
	}
	age, ok := s.Heard[node]
	if node == v.Other && in.Peer.Age <= in.Timing.Silence && v.Peer.Last != nil && v.Peer.Last.Void == "" {
		return true, "it is responding"
	}
	return ok && age < state.VoterReachable, fmt.Sprintf("it responded %v ago", age.Round(time.Millisecond))
}

// replace makes the record solo, so that it depends on no other member, and then records the new
// server. It returns the record that contains it; or nil, with the reason in r, if nothing was
// done.
func replace(
	ctx context.Context, n *datanode.Node, q *pb.ReplaceRequest, r *pb.ReplaceResponse,
) (*record.Record, error) {
	replacing := func(name string) {
		n.Update(func(s *state.State, _ time.Time) { s.Requests.Replace = name })
		n.Decide.Send()
	}
	replacing(q.Node)
	defer replacing("")
	n.Log.Warn("replacing a member at an operator's request", "node", q.Node, "operator", q.Operator,
		"old", r.OldServerId, "new", r.ServerId, "address", q.Address)
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	var rec *record.Record
	solo := datanode.Await(ctx, func() bool {
		rec, _ = n.Store.Record()
		return !rec.Paired() && !n.Gate.Pairing.Load()
	})
	if !solo {
		r.Reason = "the record still relies on all three members after " + replaceTimeout.String() + "; see shimctl status"
		return nil, nil
	}
	outcome, err := n.Store.Propose(ctx, record.Command{
		Kind: record.Replace, Epoch: rec.Epoch, By: n.Self, Node: q.Node, OldServerID: r.OldServerId, ServerID: r.ServerId,
		Address: q.Address, Why: "by " + q.Operator, AtUnixMilli: n.Now().UnixMilli(),
	})
	switch outcome {
	case datanode.Done:
		rec, _ = n.Store.Record()
		return rec, nil
	case datanode.Unknown:
		return nil, datanode.InDoubt("%s may have been replaced (%v): check shimctl status, then run this again", q.Node, err)
	}
	r.Reason = err.Error()
	return nil, nil
}
