package decide

import "kineshim/internal/record"

// PostgreSQL in recovery accepts no sessions while its snapshot is pending: its last checkpoint saw a
// transaction with over 64 subtransactions, whose end isn't in its WAL. The data is intact, but its
// WAL position is unknown, so the node never takes over by itself.
//
//   - The primary finishes its recovery, which aborts the transaction (MayFinishRecovery). Its
//     position then proves nothing (ProvesWALComplete), and it is cloned if the other node takes over.
//   - A standby gets the transaction's end from a serving primary (startsFollowing). If it can't
//     follow that primary, it is cloned (rejoin.go).
//   - If the primary is lost, an operator can force a promotion, which counts as unverified.

// MayFinishRecovery reports whether the record names this node the primary, and isn't merely the one
// that this process has read from its disk.
//
// Finishing a recovery writes WAL. Otherwise: the standby node2 does so, then follows node1, and has
// other records than node1 at the same positions.
func (in *Input) MayFinishRecovery() bool {
	// A leading standby that reaches the primary hands back only once that one's PostgreSQL runs.
	peerConfirms := in.peerFresh() && in.Peer.Confirmed && in.Peer.Epoch == in.Record.Epoch
	return in.isPrimary() && (in.recordIsConfirmed() || peerConfirms)
}

// primaryMayAwaitConfirmation reports whether the other node, the only one that may serve, is starting
// and doesn't hear this leader. If it has to finish a recovery, it needs the leadership first.
func (in *Input) primaryMayAwaitConfirmation() bool {
	return in.peerIsStarting() && !in.Peer.Confirmed && in.onlyWitnessReachesOther() && in.mayNotTakeOver()
}

// RecoveryNeedsNewTimeline reports whether the primary must begin a timeline to finish its recovery,
// because the other node may have more WAL on the current one.
//
// Otherwise: node2 commits its takeover, restarts before its promotion, and extends node1's timeline.
// node1 has other records at those positions, but they precede the fork, so it follows without a rewind.
//
// A primary that merely restarts keeps its timeline, so that a standby with more WAL can take over.
func (in *Input) RecoveryNeedsNewTimeline() bool {
	epoch := in.Record.EpochState()
	mayLoseWrites := epoch.Phase == record.PhasePromoting && epoch.LossyEpoch == in.Record.Epoch

	forks := in.Record.Forks
	ownerIsUnknown := len(forks) == 0 // a fallback has erased them
	onOthersTimeline := in.timelineTaken() && forks[len(forks)-1].Primary != in.Self

	return mayLoseWrites || ownerIsUnknown || onOthersTimeline
}

// startsFollowing reports whether PostgreSQL must start with an upstream. It can't be observed or
// frozen meanwhile, so the record must not rely on this node.
func (in *Input) startsFollowing() bool {
	local := &in.Local
	excluded := !in.Record.InSyncHas(in.Self)
	sameHistory := local.SystemID == in.Record.SystemID && !in.mayHaveOtherWAL()
	return local.SnapshotPending && in.PeerServes() && excluded && sameHistory
}

// toleratesSilence reports whether a start with an upstream may continue although the primary is
// silent. Starting over repeats the recovery, so on a lossy link it might never finish.
func (in *Input) toleratesSilence() bool {
	silentBriefly := !in.peerFresh() && in.Peer.Age < followTimeout
	return in.Local.SnapshotPending && in.otherIsPrimary() && silentBriefly
}
