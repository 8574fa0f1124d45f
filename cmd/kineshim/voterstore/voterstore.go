// Package voterstore connects the Raft voter to the failover agent, which don't import each other.
// The daemon and the simulation both use it.
package voterstore

import (
	"context"
	"errors"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	"kineshim/internal/record"
	pb "kineshim/proto"
	"kineshim/raftwitness"
)

// Store implements datanode.Store.
type Store struct{ *raftwitness.Node }

// Propose commits a command.
func (s Store) Propose(ctx context.Context, c record.Command) (datanode.Outcome, error) {
	err := s.Node.Propose(ctx, c)
	switch {
	case err == nil:
		return datanode.Done, nil
	case errors.Is(err, raftwitness.ErrUnknownOutcome):
		return datanode.Unknown, err
	}
	return datanode.NotDone, err
}

// Status returns the voter's status.
func (s Store) Status() state.RaftStatus {
	r := s.Node.Status()
	probes := make(map[string]state.Probe, len(r.Probes))
	for name, p := range r.Probes {
		probes[name] = state.Probe(p)
	}
	return state.RaftStatus{
		Leader: r.Leader, Barrier: r.Barrier, Forfeited: r.Forfeited, LeaderName: r.LeaderName,
		Term: r.Term, CommitIndex: r.CommitIndex, LeaseLeft: r.LeaseLeft, Heard: r.Heard, Followed: r.Followed,
		Void: r.Void, Apart: r.Apart, Exclusions: r.Exclusions, Programs: r.Programs, Probes: probes, Uptime: r.Uptime,
		DialFailures: s.Node.DialFailures(), SplitFrom: r.SplitFrom, WasSplit: r.WasSplit,
	}
}

// SoleMember implements control.SoleMember, for shimctl serve --alone.
type SoleMember struct {
	*raftwitness.Node
	DataDir string
	// RaftAddress returns a member's Raft address.
	RaftAddress func(member string) string
	// Restart makes the node restart soon. It must not block.
	Restart func()
}

// Address returns a member's Raft address.
func (m SoleMember) Address(member string) string { return m.RaftAddress(member) }

// Verdict returns why this node is excluded from the cluster; nil if it isn't.
func (m SoleMember) Verdict() *pb.Verdict {
	v := m.Void()
	if v == nil {
		return nil
	}
	return &pb.Verdict{Breach: v.Breach, Why: v.Why, By: v.By, AtUnixMilli: v.At.UnixMilli()}
}

// GoAlone stores the record in which this node is the only member, and restarts the node.
func (m SoleMember) GoAlone(r record.Record) error {
	if err := m.BeginAlone(m.DataDir, r, m.RaftAddress); err != nil {
		return err
	}
	m.Restart()
	return nil
}
