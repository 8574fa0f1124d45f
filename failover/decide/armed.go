package decide

import (
	"slices"
	"strings"
	"time"
)

// DiagnoseAfter is how long a running member may be late before its disk or the network is suspected.
// After a restart, Raft alone may take ten seconds to retry.
const DiagnoseAfter = 20 * time.Second

// Delay is a way in which a running member is late. Each is normal for a moment after it has started.
type Delay int

const (
	// StandbyWAL: the standby has connected, and doesn't keep up.
	StandbyWAL Delay = iota
	// standbyVoter: the standby responds, but not on its Raft port.
	standbyVoter
	// witnessRecord and standbyRecord: the voter responds, but lacks the end of the Raft log.
	witnessRecord
	standbyRecord
	NumDelays
)

// Delays returns which delays a primary sees at this moment.
func (in *Input) Delays() [NumDelays]bool {
	raft := &in.Raft
	connected := in.Peer.Streaming || in.Delayed[StandbyWAL] > 0 // a stalled connection times out and is reopened
	return [NumDelays]bool{
		StandbyWAL:    in.peerFresh() && in.Peer.Role == Standby && connected && in.Local.StandbyStalled > 0,
		standbyVoter:  raft.Leader && in.peerFresh() && raft.OtherHeard > voterLate && in.Peer.Disk.unfitToServe() == "",
		witnessRecord: raft.answersButLags(raft.WitnessHeard, raft.WitnessFollowed),
		standbyRecord: raft.answersButLags(raft.OtherHeard, raft.OtherFollowed),
	}
}

// lateVoters describes the delays in Raft, with a diagnosis for those that have lasted.
func (in *Input) lateVoters() (why []string) {
	delays := in.Delays()
	add := func(d Delay, who, early, lasting string) {
		switch {
		case !delays[d]:
		case in.Delayed[d] > DiagnoseAfter:
			why = append(why, who+lasting)
		default:
			why = append(why, who+early)
		}
	}

	const (
		behind = " has not received the latest cluster record yet"
		stuck  = " responds, but doesn't store the cluster record: check its disk and its log"
	)
	add(standbyVoter, "the standby "+in.Other, " does not respond on its Raft port yet",
		" does not respond on its Raft port: run shimctl doctor, and check its firewall and its disk (dmesg)")
	add(witnessRecord, in.TheWitness(), behind, stuck)
	add(standbyRecord, "the standby "+in.Other, behind, stuck)
	return why
}

// NotArmed returns why a failover would not succeed at this moment, as the primary sees it; nil if
// it would.
func NotArmed(in *Input) []string {
	rec := in.Record
	var why []string
	add := func(cond bool, s string) {
		if cond {
			why = append(why, s)
		}
	}
	if in.Raft.Void != "" {
		return []string{in.Self + " is out of the cluster: " + in.Raft.Void}
	}
	if !rec.Initialized() {
		return []string{"the cluster is not initialized yet"}
	}
	if rec.Paused {
		why = append(why, "an operator has paused automatic failover (shimctl resume)")
	}

	n := len(why)
	if in.isPrimary() {
		// A standby that has not been paired yet has more basic problems, which follow.
		unready := rec.Paired() && in.peerFresh() && len(in.Peer.Unready) > 0
		add(unready, strings.Join(in.Peer.Unready, "; "))
		witness := WitnessCannotVote(in)
		add(witness != "" && !(unready && slices.Contains(in.Peer.Unready, witness)), witness)
		add(in.pairedByWaiver(), "the servers are paired only for "+in.Request.Waiver.purpose())
	}

	standbyIsReady := in.CanHandOver() && in.Peer.Streaming
	if rec.Paired() && (!in.isPrimary() || standbyIsReady) {
		return why
	}

	if in.isPrimary() {
		why = append(why, in.standbyProblems()...)
		add(in.Raft.Leader && in.Raft.WitnessHeard > voterLate, in.TheWitness()+" is not reachable")
		why = append(why, in.lateVoters()...)
		add(!in.Raft.Leader, "the primary "+in.Self+" has no contact with a majority")
	}
	if len(why) == n {
		why = append(why, "verifying that the standby is in sync")
	}
	return why
}

// standbyProblems returns what keeps the primary from pairing with the other node.
func (in *Input) standbyProblems() (why []string) {
	peer, standby := &in.Peer, "the standby "+in.Other
	if !in.peerFresh() {
		return []string{standby + " is not reachable"}
	}

	add := func(applies bool, problem string) {
		if applies {
			why = append(why, problem)
		}
	}

	add(peer.Role == Absent || peer.Role == Broken, standby+" has no complete copy of the data yet")
	add(peer.Role == Stopped, "PostgreSQL on "+standby+" is not running")
	add(peer.Leaving, standby+" is being stopped")
	add(in.standbyUnfitForSync() != "", "commits can't wait for "+standby+": "+in.standbyUnfitForSync())
	add(peer.Role == Standby && !peer.Streaming, standby+" is not streaming from the primary yet")

	stalled := peer.Streaming && in.Delays()[StandbyWAL] && in.Delayed[StandbyWAL] > DiagnoseAfter
	add(stalled, standby+" is connected, but has stored nothing for "+in.Delayed[StandbyWAL].Round(time.Second).String()+
		": its disk is hung, or the network drops large packets (MTU). Run shimctl doctor on both data nodes")

	lags := peer.Role == Standby && peer.Streaming && in.Local.LagBytes > joinLagBytes
	add(lags && !stalled, standby+" is still catching up")
	return why
}

// WitnessCannotVote returns a message for operators if this node's probe of the witness has found a
// problem; "" if it hasn't.
func WitnessCannotVote(in *Input) string {
	if in.Raft.WitnessProblem == "" {
		return ""
	}
	return in.TheWitness() + " could not vote in a failover: " + in.Raft.WitnessProblem
}

// TheWitness returns the witness's role and name for a message, or only the role if it is the name.
func (in *Input) TheWitness() string {
	if in.Witness == "witness" {
		return "the witness"
	}
	return "the witness " + in.Witness
}
