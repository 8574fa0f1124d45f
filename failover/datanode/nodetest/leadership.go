package nodetest

import (
	"context"

	"kineshim/failover/gate"
)

// ConfirmLeadership succeeds while the store has a lease.
func (s *Store) ConfirmLeadership(context.Context, uint64) error {
	if s.LeaseLeft() == 0 {
		return gate.ErrNoLease
	}
	return nil
}

// VotingTerm is the term in the store's status.
func (s *Store) VotingTerm() uint64 { return s.Status().Term }
