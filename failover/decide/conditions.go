package decide

// These are the conditions that rules about several subjects share.

func (in *Input) isPrimary() bool {
	return in.Record.Initialized() && in.Record.Primary == in.Self
}

func (in *Input) otherIsPrimary() bool {
	return in.Record.Initialized() && in.Record.Primary == in.Other
}

// serves reports whether PostgreSQL runs read-write in the record's epoch.
func (in *Input) serves() bool {
	return in.isPrimary() && in.Local.Role == Primary && in.Local.PromotedEpoch == in.Record.Epoch && in.Raft.Void == ""
}

// recordIsConfirmed reports whether a majority has confirmed the record since this process started.
func (in *Input) recordIsConfirmed() bool { return in.Raft.Leads() || in.Confirmed }

// givesUpRole reports whether this primary is handing over or stopping.
func (in *Input) givesUpRole() bool {
	return in.Request.SwitchTo != "" || in.Request.Migrating || in.Request.Stopping
}

// forces reports whether an operator's forced promotion continues. It doesn't if the primary serves
// again: the operator accepted losing the earlier writes, not those acknowledged from then on.
func (in *Input) forces() bool { return in.Request.Force && !(in.peerFresh() && in.Peer.GateOpen) }

// peerFresh reports whether the other node has responded recently.
func (in *Input) peerFresh() bool { return in.Peer.Age <= in.Timing.Silence && !in.Peer.Refused }

// PeerServes reports whether the other node is a primary that can be followed and copied.
func (in *Input) PeerServes() bool {
	promoted := in.Peer.Role == Primary && in.Peer.Epoch == in.Record.Epoch
	timelineIsRecorded := in.Record.Timeline != 0 && in.Peer.Timeline == in.Record.Timeline
	return in.otherIsPrimary() && in.peerFresh() && promoted && timelineIsRecorded
}

// peerIsStarting reports whether the other node is reachable, and its PostgreSQL is about to run.
func (in *Input) peerIsStarting() bool {
	return in.peerFresh() && in.Peer.Role == Stopped && !in.Peer.CannotStart
}

// onlyWitnessReachesOther reports whether the other node's voter doesn't answer this leader,
// although the witness hears it.
func (in *Input) onlyWitnessReachesOther() bool {
	return in.Raft.OtherSilent > voterLate && in.Raft.WitnessHearsOther
}

// SharesTimeline reports whether the other node's PostgreSQL runs on this node's timeline, so that
// the longer WAL includes the shorter one.
func (in *Input) SharesTimeline() bool {
	sameHistory := in.Peer.SystemID == in.Local.SystemID && in.Peer.Timeline == in.Local.Timeline
	return in.peerFresh() && in.Peer.Role.Runs() && sameHistory
}

// standbyEligible reports whether the other node's PostgreSQL keeps up, so that commits may begin
// to wait for it.
func (in *Input) standbyEligible() bool {
	local, peer, rec := &in.Local, &in.Peer, in.Record
	available := in.peerFresh() && !peer.Leaving && in.standbyUnfitForSync() == ""
	hasData := peer.Role == Standby && peer.DataComplete && !local.Granted

	sameEpoch := peer.Epoch == rec.Epoch && peer.SystemID == rec.SystemID
	sameTimeline := local.Timeline != 0 && peer.Timeline == local.Timeline && rec.Timeline == local.Timeline

	streams := peer.Streaming && local.StandbyStreams
	keepsUp := local.StandbyStalled == 0 && local.LagBytes <= joinLagBytes && !local.StandbyAhead

	return available && hasData && sameEpoch && sameTimeline && streams && keepsUp
}

// timelineTaken reports whether this epoch's timeline is not newer than all recorded ones, in which
// case the record would refuse it.
func (in *Input) timelineTaken() bool {
	n := len(in.Record.Forks)
	return n > 0 && in.Local.Timeline <= in.Record.Forks[n-1].Timeline
}
