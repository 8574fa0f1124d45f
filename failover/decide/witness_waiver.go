package decide

// Without the witness, the record says solo, so that the primary survives the loss of the standby
// too. But only a paired record lets the standby take over. So for a clean stop, an operator's
// switchover or a shutdown of both, the two servers, which are a majority, pair for a moment. The
// standby must be proven in sync as always. The cost is availability: if a server fails in that
// moment, the other one has no majority.

// Waiver says whether the record may be paired although the witness can't vote.
type Waiver int

const (
	// NoWaiver is the normal state: pairing needs the witness.
	NoWaiver Waiver = iota
	// WaiverActive lasts for one requested handover, and at most for its timeout.
	WaiverActive
	// WaiverExpired lasts until the record says solo again, or the witness is back.
	WaiverExpired
	// WaiverForShutdown lasts until this node has stopped for a shutdown of both servers. It is also
	// taken while the witness can vote, since the witness may lose power at any moment.
	WaiverForShutdown
)

// holds reports whether the witness's reasons for solo are suspended.
func (w Waiver) holds() bool { return w == WaiverActive || w == WaiverForShutdown }

// purpose names what the waiver is for, in a message.
func (w Waiver) purpose() string {
	if w == WaiverForShutdown {
		return "a shutdown without the witness"
	}
	return "a handover without the witness"
}

// pairedByWaiver reports whether the record may say paired only because of a waiver.
func (in *Input) pairedByWaiver() bool {
	waiver := in.Request.Waiver
	unneeded := waiver == WaiverForShutdown && in.WitnessCanVote()
	return in.Record.Paired() && waiver != NoWaiver && !unneeded
}

// WitnessCanVote reports, on the leader, whether the witness responds and stores the Raft log.
func (in *Input) WitnessCanVote() bool {
	return max(in.Raft.WitnessHeard, in.Raft.WitnessFollowed) <= voterFresh && !in.Raft.WitnessUnwritable
}

func (in *Input) standbyCanVote() bool {
	return max(in.Raft.OtherHeard, in.Raft.OtherFollowed) <= voterFresh
}

// ReadyButForWitness reports whether this primary could hand over, whatever the witness's state is.
func (in *Input) ReadyButForWitness() bool {
	local, peer := &in.Local, &in.Peer
	leads := in.serves() && local.Engine && in.Raft.Leads() && in.standbyCanVote()
	inSync := in.Record.Paired() || (!local.Solo && local.Proven)

	standbyRuns := in.peerFresh() && !peer.Leaving && peer.Role == Standby && peer.Streaming
	standbyIsFit := in.standbyUnfitForSync() == "" && peer.Disk.unfitToServe() == "" && peer.Replay == ""
	// A new cluster must raise its level before it first pairs, which needs all members.
	busy := in.givesUpRole() || in.Request.Replace != "" || in.belowStartLevel()

	return leads && inSync && standbyRuns && standbyIsFit && !busy
}

// NeedsWaiver reports whether only the witness stands in the way of a handover.
func (in *Input) NeedsWaiver() bool { return !in.WitnessCanVote() && in.ReadyButForWitness() }
