package decide

import "kineshim/internal/damage/scope"

// These are the conditions of a switchover. control/switchover.go describes the whole sequence.

// WhyBetterCopy is the reason for a switchover away from damaged data.
const WhyBetterCopy = "the data here is damaged, and the standby's copy is better"

// CanHandOver reports whether, as far as this primary knows, the other node could be promoted
// immediately.
func (in *Input) CanHandOver() bool {
	return in.Record.Paired() && in.StandbyPromotable() && in.Peer.Replay == ""
}

// StandbyPromotable reports whether the other node has every acknowledged write and may be
// promoted, even if that takes long.
func (in *Input) StandbyPromotable() bool {
	peer := &in.Peer
	available := in.peerFresh() && !peer.Leaving && peer.Disk.unfitToServe() == ""
	hasData := peer.Role == Standby && peer.DataComplete && peer.SystemID == in.Record.SystemID
	hasHistory := in.onRecordedTimeline(peer.Timeline) && !peer.LacksFallbackWAL

	return in.Record.Promotable(in.Other) && available && hasData && hasHistory
}

// drainedForSwitchover reports whether the standby had every write, and is about to take over. A
// primary that has begun a new epoch since then must not give that epoch up for the old request.
func (in *Input) drainedForSwitchover() bool {
	return in.Request.SwitchTo == in.Other && in.Request.Drained && in.Record.Paired()
}

// NotWritable reports whether this primary's write probes have failed for long enough to give up its
// role.
func (in *Input) NotWritable() bool {
	return in.Local.Role == Primary && in.Local.WritesFailingFor > writesFailingAfter
}

// reliefBecause returns why this primary asks the other node to take over; "" if it doesn't. A
// switchover ends with such a request too.
func (in *Input) reliefBecause() string {
	local := &in.Local
	if !in.isPrimary() || !in.StandbyPromotable() {
		return ""
	}

	switch {
	case in.drainedForSwitchover():
		return WhySwitchover
	case in.Record.Paused:
		return ""
	case local.Disk.Damage > in.Peer.Disk.Damage && !local.Engine && in.Request.SwitchTo == "":
		return WhyKeysWrong
	case !local.Role.Runs() && local.Served, in.yieldsProvisionalEpoch():
		return WhyDied
	case !local.Role.Runs() && local.DownFor > startGrace:
		return WhyNoStart
	case local.Role == Standby && in.notPromotableBecause() != "":
		return in.notPromotableBecause()
	case in.NotWritable():
		return WhyNotWritable
	case local.Role == Primary && local.UnresponsiveFor > hungAfter:
		return WhyUnresponsive
	case !local.Engine && max(local.SetupFailingFor, local.CheckFailingFor) > writesFailingAfter:
		return WhyNoLoad
	}
	return ""
}

// switchoverBecause returns why this primary, while still healthy enough to lose no request, should
// hand its role over without being asked by an operator; "" if it shouldn't.
func (in *Input) switchoverBecause() string {
	if !in.serves() || in.Record.Paused || in.Request.Stopping || in.Request.Migrating || !in.CanHandOver() {
		return ""
	}

	why := in.PeerFitterBecause()
	limitReached := in.Local.Disk.Damage == scope.Applications && in.Local.HandedOverRecently
	if why == WhyBetterCopy && limitReached {
		// The finding waits for an operator, but it must not keep the role on a host that can't serve.
		return in.peerHostFitterBecause()
	}
	return why
}

// PeerFitterBecause returns why this node, as the primary, would hand its role to the other; "" if it
// wouldn't. The criteria are ranked, and the first in which the nodes differ decides, so the role never
// moves back and forth.
func (in *Input) PeerFitterBecause() string {
	switch {
	case in.Local.Disk.Damage > in.Peer.Disk.Damage:
		return WhyBetterCopy
	case in.Peer.Disk.Damage > in.Local.Disk.Damage:
		return ""
	}
	return in.peerHostFitterBecause()
}

// peerHostFitterBecause has the criteria of PeerFitterBecause that rank below damage.
func (in *Input) peerHostFitterBecause() string {
	local, peer := &in.Local, &in.Peer
	switch {
	case local.VIPsDown > peer.VIPsDown:
		return "a virtual address is unreachable here, and the standby can hold it"
	case peer.VIPsDown > local.VIPsDown:
		return ""
	case local.Disk.Low && peer.Disk.Roomy:
		return "the disk here is nearly full, and the standby's is not"
	}
	return ""
}
