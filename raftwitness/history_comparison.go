package raftwitness

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/split"
)

// histories compares this voter's committed history with the others'.
//
// A copied voter that no member could refuse may have given each server a majority. Raft assumes that
// this never happens, and would overwrite one history with the other, or mix them. So each hello has the
// end of its sender's history, and two voters that contradict each other exchange no further messages.
// An operator ends that by replacing one of them.
type histories struct {
	voter    comparingVoter
	identity member.Identity
	splits   *split.Store
	// onSplit is called once for each server that has another history.
	onSplit func(server string)
	// older is true for a voter of an older version, in tests. It compares nothing.
	older bool
	log   *slog.Logger
	// metAt is when this process first met another history; nil if it hasn't since the last split ended.
	metAt atomic.Pointer[time.Time]
}

// comparingVoter is what histories needs of its Node.
type comparingVoter interface {
	Record() (*record.Record, uint64)
	OtherVoters() []record.Member
	voterOf(server string) (member.Peer, bool)
}

// openHistories reads the splits that are stored in the member's data directory.
func openHistories(n *Node, dataDir string) *histories {
	splits, err := split.Open(dataDir)
	if err != nil {
		n.cfg.Log.Warn("the cluster was split, but the details are unreadable", "error", err)
	}

	return &histories{
		voter: n, identity: n.cfg.Identity, splits: splits, older: n.cfg.Older != nil, log: n.cfg.Log,
		onSplit: func(server string) {
			n.group.Disconnect(server)
			n.wake()
		},
	}
}

// compare stores a split and returns an error, if the history of a verified server differs.
func (h *histories) compare(server string, claim incarnation.Claim) error {
	if h.differs(server, claim) {
		return h.noteSplit(server)
	}
	return nil
}

// differs reports whether the server's committed history contradicts this voter's. The voter that has
// applied less can't see that, so it accepts the other one's finding. It stores no split, which would
// also exclude the original of a copy.
func (h *histories) differs(server string, claim incarnation.Claim) bool {
	r, index := h.voter.Record()
	foundHere := h.isSplitFrom(server) || (!h.older && r.Contradicts(index, claim.History))
	foundThere := slices.Contains(claim.SplitFrom, h.identity.ServerID)

	if !foundHere && !foundThere {
		return false
	}

	h.metAt.CompareAndSwap(nil, new(time.Now()))
	return true
}

// isBehind reports whether this voter has applied too little to compare the claim's history itself.
func (h *histories) isBehind(claim incarnation.Claim) bool {
	r, index := h.voter.Record()
	return claim.History.Generation == r.GenerationID && claim.History.Index > index
}

// sinceMet returns how long this voter has known of another history; 0 if it knows of none.
func (h *histories) sinceMet() time.Duration {
	if at := h.metAt.Load(); at != nil {
		return time.Since(*at)
	}
	return 0
}

// noteConflict takes in that a leader lacks an entry that is committed here. The histories may not differ
// yet, but the logs can never agree. A witness's entries prove nothing, since it may have been stolen.
func (h *histories) noteConflict(leader string) {
	if m, _ := h.voter.voterOf(leader); m.Role == record.Data {
		_ = h.noteSplit(leader) // the entries are refused already
	}
}

// noteSplit stores that the server has another history, and returns the error that refuses it.
func (h *histories) noteSplit(server string) error {
	m, isVoter := h.voter.voterOf(server)
	if !isVoter { // its later generation or incarnation decides
		return nil
	}

	why := h.explainSplit(m.Member)
	added, err := h.splits.Add(split.Pair{Own: h.identity.ServerID, Other: server})
	if added {
		h.onSplit(server)
		h.log.Error("the cluster is split", "why", why, "stored", err == nil, "error", err)
	}
	return errors.New(why)
}

func (h *histories) explainSplit(other record.Member) string {
	return fmt.Sprintf("%s and %s have committed different histories, because a member was copied: "+
		"see docs/recover/split.md", h.identity.Name, other.Name)
}

func (h *histories) isSplitFrom(server string) bool {
	return h.splits.Has(split.Pair{Own: h.identity.ServerID, Other: server})
}

// splitFrom returns the voters whose histories contradict this one's.
func (h *histories) splitFrom() []record.Member {
	if !h.splits.Any() {
		return nil
	}
	return slices.DeleteFunc(h.voter.OtherVoters(), func(m record.Member) bool { return !h.isSplitFrom(m.ServerID) })
}

// forgetEndedSplit forgets a split once the servers are paired again, because a node has saved its lost
// writes by then. A new member replays earlier pairings too, but those name its predecessor.
func (h *histories) forgetEndedSplit() {
	r, _ := h.voter.Record()
	_, namesThisVoter := r.Voter(h.identity.ServerID)
	if !h.splits.Any() || !r.Paired() || !namesThisVoter || len(h.splitFrom()) > 0 {
		return
	}

	h.metAt.Store(nil)
	if err := h.splits.Clear(); err != nil {
		h.log.Warn("can't forget the split that has ended", "error", err)
	}
}
