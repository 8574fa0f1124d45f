package raftwitness

import (
	"errors"
	"fmt"
	"slices"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/split"
)

// A copied voter that no member could refuse may have given each server a majority. Raft assumes that
// this never happens, and would overwrite one history with the other, or mix them. So each hello has the
// end of its sender's history, and two voters that contradict each other exchange no further messages.
// An operator ends that by replacing one of them.

// compareHistory returns an error if the server's committed history contradicts this voter's. The voter
// that has applied less can't see that, so it accepts the other one's finding.
func (n *Node) compareHistory(server string, claim incarnation.Claim) error {
	r, index := n.Record()
	foundHere := n.isSplitFrom(server) || (n.cfg.Older == nil && r.Contradicts(index, claim.History))
	foundThere := slices.Contains(claim.SplitFrom, n.cfg.Identity.ServerID)

	if foundHere || foundThere {
		return n.noteSplit(server)
	}
	return nil
}

// noteConflict takes in that a leader lacks an entry that is committed here. The histories may not differ
// yet, but the logs can never agree. A witness's entries prove nothing, since it may have been stolen.
func (n *Node) noteConflict(leader string) {
	if n.memberOf(leader).Role == record.Data {
		_ = n.noteSplit(leader) // the entries are refused already
	}
}

// noteSplit stores that the server has another history, and returns the error that refuses it.
func (n *Node) noteSplit(server string) error {
	m, isVoter := n.voterOf(server)
	if !isVoter { // its later generation or incarnation decides
		return nil
	}

	why := n.explainSplit(m.Member)
	added, err := n.splits.Add(split.Pair{Own: n.cfg.Identity.ServerID, Other: server})
	if added {
		n.group.Disconnect(server)
		n.wake()
		n.cfg.Log.Error("the cluster is split", "why", why, "stored", err == nil, "error", err)
	}
	return errors.New(why)
}

func (n *Node) explainSplit(other record.Member) string {
	return fmt.Sprintf("%s and %s have committed different histories, because a member was copied: "+
		"see docs/recover/split.md", n.cfg.Identity.Name, other.Name)
}

func (n *Node) isSplitFrom(server string) bool {
	return n.splits.Has(split.Pair{Own: n.cfg.Identity.ServerID, Other: server})
}

// splitFrom returns the voters whose histories contradict this one's.
func (n *Node) splitFrom() []record.Member {
	if !n.splits.Any() {
		return nil
	}
	return slices.DeleteFunc(n.OtherVoters(), func(m record.Member) bool { return !n.isSplitFrom(m.ServerID) })
}

// forgetEndedSplit forgets a split once the servers are paired again, because a node has saved its lost
// writes by then. A new member replays earlier pairings too, but those name its predecessor.
func (n *Node) forgetEndedSplit() {
	r, _ := n.Record()
	_, namesThisVoter := r.Voter(n.cfg.Identity.ServerID)
	if !n.splits.Any() || !r.Paired() || !namesThisVoter || len(n.splitFrom()) > 0 {
		return
	}

	if err := n.splits.Clear(); err != nil {
		n.cfg.Log.Warn("can't forget the split that has ended", "error", err)
	}
}
