// Package etcdcluster presents the cluster's members and its primary to etcd clients.
package etcdcluster

import (
	"context"
	"hash/fnv"
	"sync"

	"kineshim/failover"
	"kineshim/failover/control"
	"kineshim/internal/config"
	"kineshim/internal/record"
	"kineshim/kineshim/native/membership"
	pb "kineshim/proto"
	"kineshim/raftwitness"
	"kineshim/raftwitness/member"
	"kineshim/status/members"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Cluster provides the members for etcd's Cluster and Maintenance services. The primary is the
// leader in etcd's sense, because it is the member that serves.
type Cluster struct {
	Config   config.Node
	Identity member.Identity
	List     *members.List
	Voter    *raftwitness.Node
	Agent    *failover.Agent
	PeerURLs *PeerURLs
}

var _ membership.Cluster = (*Cluster)(nil)

// ClusterID returns the cluster's name, for snapshots.
func (m *Cluster) ClusterID() string { return m.Identity.ClusterID }

// Members returns all voters, including the witness, which has no client URL.
func (m *Cluster) Members() []membership.Member {
	var ms []membership.Member
	for _, v := range m.List.All() {
		one := membership.Member{ID: ID(v.ServerID), Name: v.Name,
			PeerURLs: []string{"https://" + m.Config.Members[v.Name].Raft}}
		switch v.Name {
		case m.Config.Name:
			one.ClientURLs = m.Config.ClientURLs()
		case m.Config.Other():
			one.ClientURLs = m.PeerURLs.of(v.ServerID)
		}
		ms = append(ms, one)
	}
	return ms
}

// Leader returns the primary's ID; 0 if there is none.
func (m *Cluster) Leader() uint64 {
	r, _ := m.Voter.Record()
	if p, ok := r.Member(r.Primary); ok {
		return ID(p.ServerID)
	}
	return 0
}

// Raft returns the state of the cluster record's log. The keys aren't in that log.
func (m *Cluster) Raft() (index, applied, term uint64) {
	_, applied = m.Voter.Record()
	s := m.Voter.Status()
	return max(s.CommitIndex, applied), applied, s.Term
}

// MoveLeader implements etcd's MoveLeader as a switchover to the data node with that ID.
func (m *Cluster) MoveLeader(ctx context.Context, target uint64) error {
	for _, v := range m.List.All() {
		if ID(v.ServerID) == target && v.Role == record.Data {
			promote := control.Server{Node: m.Agent.Node}.Promote
			return moveLeader(ctx, m.Agent.Route().Done, v.Name, promote)
		}
	}
	return rpctypes.ErrGRPCBadLeaderTransferee
}

// moveLeader returns when the switchover was refused, or when this node has stopped serving for it.
// From then on no answer would reach the client, and stopping the engine waits for this call. The
// switchover itself continues, with the agent's own time limit.
func moveLeader(ctx context.Context, served <-chan struct{}, name string,
	promote func(context.Context, *pb.PromoteRequest) (*pb.PromoteResponse, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		select {
		case <-served:
			cancel()
		case <-ctx.Done():
		}
	})
	r, err := promote(ctx, &pb.PromoteRequest{Node: name, Operator: "etcd's MoveLeader"})
	select {
	case <-served:
		return nil
	default:
	}
	if err == nil && !r.Done {
		err = status.Error(codes.FailedPrecondition, "etcdserver: the leadership was not transferred: "+r.Reason)
	}
	return err
}

// ID derives one of etcd's numeric IDs from a name.
func ID(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}
