package decide

import (
	"fmt"
	"time"

	"kineshim/internal/record"
)

// Whenever PostgreSQL starts, its WAL may be shorter than before: the disk has dropped its cache,
// or one bad byte stops the replay. A node can't detect that by itself, so its WAL is unverified
// after each start. Before such a node is promoted:
//
//  1. It waits a limited time to compare its WAL with the other node's (awaitsOtherWAL).
//  2. The node with more WAL serves (standbyIsAhead and primaryLockedOut in takeover.go).
//  3. If it can't show that it has as much, the promotion is noted as unverified. Revisions then
//     jump ahead, and the other node checks for lost writes before it is rebuilt (lost_writes.go).
//  4. Its epoch is provisional, so the other node can still take over until this one serves. See
//     provisional.go in package record.
//
// The doubt passes through five stages:
//
//	Local.UnverifiedSinceStart      no earlier input has proven this node's WAL complete
//	mayHaveLostWAL                  nor does this input
//	promotionMayLoseWrites          and the other node may have what is missing
//	Notes.UnverifiedPromotion       the node was promoted nevertheless
//	EpochState.MustCheckLostWrites  and the nodes haven't paired since

// Comparison is how this node's WAL compares with the other node's. The rules never see the other
// node's position, which may be old: package state decides what that proves.
type Comparison int

const (
	// WALUnknown means that neither of the other results is proven.
	WALUnknown Comparison = iota
	// HasAllWAL means that this node has all the WAL that the other one had at some time after the
	// local PostgreSQL started.
	HasAllWAL
	// LacksWAL means that the other node is reachable, and has reported WAL that this node doesn't
	// have.
	LacksWAL
)

// startingWaits is how many times Timing.RestartWait a node waits for the other one while that is
// reachable and its PostgreSQL doesn't answer yet, since crash recovery on a slow disk takes a while.
// It waits as long for a node that has more WAL.
const startingWaits = 3

// otherHasAllWrites reports whether, by the record, the other node has every acknowledged write.
func (in *Input) otherHasAllWrites() bool {
	return in.Record.Promotable(in.Other) || in.Record.EpochState().TakeoverPending
}

// ProvesWALComplete reports whether the input shows that the last start of PostgreSQL has cost this
// node no acknowledged write. That then holds until the next start.
func (in *Input) ProvesWALComplete() bool {
	if in.Local.FinishedRecovery { // it has written its last WAL itself, perhaps in place of lost WAL
		return false
	}
	if in.WAL == HasAllWAL && in.otherHasAllWrites() {
		return true
	}
	if in.Local.SteppedDownAt != 0 && in.Local.LSN >= in.Local.SteppedDownAt {
		return true
	}

	// Only a leader knows that the epoch still has no timeline. Otherwise: node2 takes over, pairs, and
	// loses power and WAL before it has stored either commit. It restarts with the record of its
	// takeover, has the WAL up to that, and serves.
	return in.Raft.Leads() && in.hasWALUpToTakeover()
}

// hasWALUpToTakeover reports whether, by the record, the epoch has no timeline yet, and this node has
// the WAL that precedes it.
func (in *Input) hasWALUpToTakeover() bool {
	epoch := in.Record.EpochState()
	if epoch.Phase != record.PhaseProvisional && !epoch.TakeoverPending {
		return false
	}

	// The old timeline has ended with a takeover, so it is enough to have the WAL up to that.
	takeoverLSN := epoch.Fallback.LSN

	// A takeover that was only proposed proves nothing. Otherwise: node2 has lost WAL, and proposes
	// in vain. node1 begins that epoch instead and fails, and node2 falls back as if verified.
	if in.isPrimary() {
		takeoverLSN = max(takeoverLSN, in.Local.TookOverAt)
	}

	reachesTakeover := takeoverLSN != 0 && in.Local.LSN >= takeoverLSN
	// A fallback erases the forks, and then nothing shows that a timeline is new.
	onNewTimeline := len(in.Record.Forks) > 0 && !in.timelineTaken()
	return reachesTakeover || onNewTimeline
}

// mayHaveLostWAL reports whether the last start of PostgreSQL may have cost this node acknowledged
// writes.
func (in *Input) mayHaveLostWAL() bool {
	return in.Local.UnverifiedSinceStart && !in.ProvesWALComplete()
}

// awaitsOtherWAL reports whether this leader delays its promotion, because the other node may have
// more WAL.
func (in *Input) awaitsOtherWAL() bool {
	mayBePromoted := in.Raft.Leader && in.Local.Role == Standby
	return mayBePromoted && in.mayHaveLostWAL() && in.waited() < in.waitLimit()
}

// waited returns how long this node has had both a running PostgreSQL and a majority.
//
// The wait starts over if the other node goes silent. Otherwise: node1 has lost WAL, and waits for node2's
// slow recovery. Their link fails for a moment, the shorter limit applies, and node1 serves at once. It
// also starts over if that node stops showing more WAL, as when its PostgreSQL restarts.
func (in *Input) waited() time.Duration {
	waited := min(in.Local.UpFor, in.Raft.LeadsFor)
	if !in.peerFresh() {
		waited = min(waited, in.Peer.Silent)
	}

	stoppedReporting := in.WAL == WALUnknown || in.Peer.Leaving
	if in.Local.LackedWALAgo != 0 && stoppedReporting {
		waited = min(waited, in.Local.LackedWALAgo)
	}
	return waited
}

// waitLimit returns how long a node with unverified WAL waits for the other node.
//
// Only a comparison of the WAL shortens the wait. A PostgreSQL that has failed to start may start next
// time, a missing directory may be mounted, and a finding of damage may be withdrawn.
func (in *Input) waitLimit() time.Duration {
	peer, wait := &in.Peer, in.Timing.RestartWait
	starting := in.peerIsStarting()

	// A solo primary is the only node that may serve, so it waits only for an answer that is coming.
	if !in.otherHasAllWrites() {
		if starting {
			return wait
		}
		return 0
	}

	couldServeInstead := in.Record.Promotable(in.Other) && peer.Disk.unfitToServe() == ""

	switch {
	case !in.peerFresh():
		return wait
	case peer.Switchover: // it may have been drained before this restart, and is never worth a lost write
		return Never
	case starting, peer.PositionPending:
		return startingWaits * wait
	case in.WAL == LacksWAL && couldServeInstead: // a late answer with more WAL must not end the wait
		return startingWaits * wait
	case in.WAL == HasAllWAL: // it is still unverified after a finished recovery, but has nothing to wait for
		return 0
	}
	return wait
}

// AwaitsOther returns what delays this node's promotion after a restart; "" if nothing does.
func AwaitsOther(in *Input) string {
	promotionIsDecided := in.isPrimary() && in.Record.Timeline == 0 && !in.needsNewEpoch()
	switch {
	case !in.Record.Promotable(in.Self), promotionIsDecided:
		return ""
	case in.otherIsPrimary() && in.mayLackOthersWrites() && in.Raft.OtherSilent > voterLate:
		return fmt.Sprintf("%s has restarted with less WAL than %s, whose Raft port is unreachable: open that port, "+
			"or stop kineshim on %[2]s to continue without its newest writes", in.Self, in.Other)
	case in.awaitsOther():
		return fmt.Sprintf("%s has restarted and is waiting for %s, which may have more data (timing.restart_wait)",
			in.Self, in.Other)
	}
	return ""
}

// mayLackOthersWrites reports whether the other node is seen to have WAL that this node may have
// acknowledged and lost. A verified standby often lacks WAL too, but none that was acknowledged.
func (in *Input) mayLackOthersWrites() bool { return in.mayHaveLostWAL() && in.WAL == LacksWAL }

// promotionMayLoseWrites reports whether a promotion of this node must be noted as unverified.
func (in *Input) promotionMayLoseWrites() bool {
	// A solo primary has no copy to verify its WAL against. If "unknown" counted here, each of its
	// restarts would need a majority, and make all clients relist.
	if !in.otherHasAllWrites() {
		return in.WAL == LacksWAL
	}
	return in.mayHaveLostWAL()
}

// promotion returns the proposal that makes this node the primary of a new epoch.
func promotion(in *Input) Step {
	command := record.Command{Kind: record.Promote, Node: in.Self, Timeline: in.Record.Timeline}
	notes := record.Notes{UnverifiedPromotion: in.promotionMayLoseWrites()}

	// A verified standby may be taking over because the primary has less WAL, so it gets no fallback.
	needsFallback := in.isPrimary() || notes.UnverifiedPromotion
	switch {
	case !in.Record.InSyncHas(in.Self):
		command.Kind, notes.Fallback = record.Force, true
	case needsFallback && in.Record.Promotable(in.Other):
		notes.Provisional = true
	}

	command.Why = notes.Encode()
	return Step{Action: Propose, Command: command}
}

// needsNewEpoch reports whether the primary must begin another epoch before PostgreSQL is promoted.
func (in *Input) needsNewEpoch() bool {
	if in.Local.Superseded { // an unknown outcome is not a failure, even if the reason has passed
		return true
	}
	if in.Record.Timeline != 0 {
		return !in.mayResumeEpoch()
	}

	// An epoch that began with verified WAL must not be served with unverified WAL. Otherwise: node2
	// commits its takeover, crashes before PostgreSQL is promoted, restarts with less WAL, and serves.
	// Nothing tells node1 to check for lost writes, and it is rewound.
	verificationIsOutdated := in.Record.EpochState().TakeoverPending && in.mayHaveLostWAL()
	return verificationIsOutdated || in.provisionalEpochFailed()
}

// mayResumeEpoch reports whether a solo primary whose PostgreSQL was restarted may continue its
// epoch. No other node can have taken over, so it need not ask a majority. A node that has lost WAL
// must ask, so that revisions jump ahead.
func (in *Input) mayResumeEpoch() bool {
	outcomePending := in.Pairing || in.Request.Migrating
	certainlySolo := in.Record.Solo() && in.Confirmed && !outcomePending
	return certainlySolo && in.Local.Served && !in.promotionMayLoseWrites()
}

// provisionalEpochFailed reports whether this node has used up the one promotion that a provisional
// epoch allows, and PostgreSQL is no longer the primary.
func (in *Input) provisionalEpochFailed() bool {
	return in.Record.Provisional() && in.Local.MarkerEpoch == in.Record.Epoch && in.Local.Role != Primary
}

// yieldsProvisionalEpoch reports whether this node asks its fallback to take over. If PostgreSQL runs
// again before that has happened, the fallback may be waiting because it has lost WAL. So a node with
// verified WAL first tries one more epoch itself.
func (in *Input) yieldsProvisionalEpoch() bool {
	triesAgain := in.Local.Role == Standby && in.Record.EpochState().MayRetryProvisional
	return in.provisionalEpochFailed() && !triesAgain
}

// onRecordedTimeline reports whether a standby's timeline is the one on which it was last in sync.
// The fallback may also have begun to follow the provisional one.
func (in *Input) onRecordedTimeline(timeline uint32) bool {
	if in.Record.Provisional() {
		return timeline >= in.Record.EpochState().Fallback.Timeline
	}
	return timeline == in.Record.Timeline
}
