package raftwitness

import (
	"context"

	"kineshim/raftwitness/election"
)

// ConfirmLeadership returns nil once a majority shows that this node had no successor when a request
// began, and has applied all earlier entries. Unlike LeaseLeft, it trusts no clock.
//
// peerTerm is the other data node's VotingTerm at some time after the request began, or 0. If that is
// this leader's term, the two are a majority, and no heartbeat is needed.
func (n *Node) ConfirmLeadership(ctx context.Context, peerTerm uint64) error {
	term := n.leadingTerm()
	if term == 0 {
		return election.ErrUnconfirmed
	}
	if peerTerm == term {
		return nil
	}
	return n.voter.Confirm(ctx, term)
}

// VotingTerm returns a term after which this voter hasn't voted; 0 if it is void, and may have forgotten.
func (n *Node) VotingTerm() uint64 {
	if n.voided.Load() {
		return 0
	}
	return n.Term()
}
