package decide

import "fmt"

// A primary continues without its standby in two steps: soloBecause makes the record stop relying
// on it, and then wantSolo makes kineshim acknowledge commits in its place (actions/solo.go). The
// primary waits for a silent standby for timing.replication_stall, a second by default.

// soloBecause returns why the record must stop relying on the standby or the witness; "" if it need
// not.
func (in *Input) soloBecause() string {
	local := &in.Local
	// A primary whose own writes fail may be the cause of a stall, and must not exclude its successor.
	mayBeAtFault := local.WritesFailingFor > 0 && in.CanHandOver() && !in.Record.Paused

	switch {
	case in.Request.Replace != "":
		return "an operator is replacing " + in.Request.Replace
	case in.Peer.Leaving && in.peerFresh() && in.Request.SwitchTo == "":
		return "the standby is being stopped"
	case in.peerFresh() && in.standbyUnfitForSync() != "" && in.Request.SwitchTo == "":
		return "commits can't wait for the standby: " + in.standbyUnfitForSync()
	case in.Peer.Silent > in.Timing.ReplicationStall:
		return fmt.Sprintf("the standby has been silent for %v", in.Timing.ReplicationStall)
	case local.StandbyStalled > in.Timing.ReplicationStall && !mayBeAtFault:
		return fmt.Sprintf("the standby has acknowledged nothing for %v", in.Timing.ReplicationStall)
	case local.HeldUp:
		return "the standby is so far behind that writes wait for seconds"
	case in.Raft.OtherSilent > in.Timing.WitnessLostAfter:
		return fmt.Sprintf("the standby's Raft voter has been silent for %v", in.Timing.WitnessLostAfter)
	case min(in.Raft.OtherFollowed, in.Raft.LeadsFor) > in.Timing.WitnessLostAfter:
		return fmt.Sprintf("the standby's Raft voter has not stored the cluster record for %v", in.Timing.WitnessLostAfter)
	}
	return in.witnessLostBecause()
}

// witnessLostBecause has the witness's part of soloBecause.
func (in *Input) witnessLostBecause() string {
	switch {
	case in.Request.Waiver.holds():
		return ""
	case in.Request.Waiver == WaiverExpired && !in.WitnessCanVote():
		return "the witness can't vote, and the handover without it has failed"
	case in.Raft.WitnessSilent > in.Timing.WitnessLostAfter:
		return fmt.Sprintf("the witness has been silent for %v", in.Timing.WitnessLostAfter)
	// Otherwise no majority could record the loss of the standby.
	case in.Raft.WitnessUnwritable:
		return "the witness's disk is not writable"
	case min(in.Raft.WitnessFollowed, in.Raft.LeadsFor) > in.Timing.WitnessLostAfter:
		return fmt.Sprintf("the witness has not stored the cluster record for %v", in.Timing.WitnessLostAfter)
	}
	return ""
}

// wantSolo reports whether kineshim should acknowledge commits itself. It never does while the
// record says paired, or might.
func (in *Input) wantSolo() bool {
	if in.Record.Paired() || in.Pairing {
		return false
	}

	local := &in.Local
	// Commits wait for the standby. Keep it that way as long as the standby keeps up.
	if !local.Solo {
		stalled := local.StandbyStalled > in.Timing.ReplicationStall
		disconnected := !local.StandbyStreams && local.StandbyStalled > 0
		blocksBarrier := !local.EpochCommitted && !in.standbyEligible()
		return stalled || disconnected || local.HeldUp || blocksBarrier
	}

	join := local.EpochCommitted && local.Engine && in.standbyEligible() && !local.JoinBackoff
	return !join
}
