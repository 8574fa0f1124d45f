package raftwitness

import (
	"errors"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport"
)

// In a split, each server knows another run of the witness, and the other side's run looks restored or
// copied. If both sides have a majority, one witness must be voided, or both would keep serving. But a
// server that has lost its own witness must not void the other one, directly or by reporting its run:
// nobody would serve. It still refuses that witness.

// yields reports whether this voter leaves the witness of another history alone. It does unless its own
// majority has answered since it met that history. A lease alone isn't enough, because a server may be
// reconnected right after its witness was switched off.
func (n *Node) yields() bool {
	return n.histories.sinceMet() <= n.cfg.Identity.Promise || n.LeaseLeft() <= 0
}

// spare returns an error that refuses a member for its breach without voiding it; nil if it must be
// voided. Only a witness is spared, because a restored server must stop PostgreSQL.
func (n verifier) spare(m record.Member, claim incarnation.Claim, why string) error {
	if m.Role != record.Witness {
		return nil
	}

	isForeign := n.histories.differs(m.ServerID, claim) || n.mayBeOthersWitness(m, claim)
	switch {
	case !n.yields():
		return nil
	case isForeign:
		return errors.New(n.histories.explainSplit(m))
	case n.histories.isBehind(claim): // it is voided once this voter has caught up
		return errors.New(why)
	}
	return nil
}

// mayBeOthersWitness reports whether the other server of a split may use the witness, whose history shows
// that only once it has learned what is committed. A run that was given up for that server's is our own.
func (n verifier) mayBeOthersWitness(witness record.Member, claim incarnation.Claim) bool {
	other, _ := n.otherServer()
	known := n.registry.Of(witness.ServerID)
	wasGivenUp := known.Contested || (known.Adopted && claim.RunID() != known.RunID())

	return n.histories.isSplitFrom(other.ServerID) && !wasGivenUp
}

// keepsOwnWitness reports whether to ignore the run of the witness that a server reports.
func (n verifier) keepsOwnWitness(server string, claim incarnation.Claim) bool {
	return claim.Yields && n.histories.differs(server, claim)
}

// compareBeforeAdopting has the caller compare the histories, if this voter has applied too little for
// that and would adopt its run of the witness. The reply is verified like any other, and names a split.
// Without a reply the run is adopted, because the caller is about to use it.
func (n verifier) compareBeforeAdopting(c transport.Call) {
	cannotTell := n.histories.isBehind(c.Claim) && !n.histories.differs(c.From, c.Claim)
	if cannotTell && n.witnessRuns.isNews(c.From, c.Claim) {
		n.witnessRuns.callOtherServer()
	}
}
