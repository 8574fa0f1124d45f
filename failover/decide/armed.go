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
	r := &in.Raft
	connected := in.Peer.Streaming || in.Delayed[StandbyWAL] > 0 // a stalled connection times out and is reopened
	return [NumDelays]bool{
		StandbyWAL:    in.peerFresh() && in.Peer.Role == Standby && connected && in.Local.StandbyStalled > 0,
		standbyVoter:  r.Leader && in.peerFresh() && r.OtherHeard > voterLate && in.Peer.Disk.unfitToServe() == "",
		witnessRecord: r.answersButLags(r.WitnessHeard, r.WitnessFollowed),
		standbyRecord: r.answersButLags(r.OtherHeard, r.OtherFollowed),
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
	r := in.Record
	var why []string
	add := func(cond bool, s string) {
		if cond {
			why = append(why, s)
		}
	}
	if in.Raft.Void != "" {
		return []string{"this node is out of the cluster: " + in.Raft.Void}
	}
	if !r.Initialized() {
		return []string{"the cluster is not initialized yet"}
	}
	if r.Paused {
		why = append(why, "an operator has paused automatic failover (shimctl resume)")
	}
	n := len(why)
	if in.isPrimary() {
		// A standby that has not been paired yet has more basic problems, which follow.
		unready := r.Paired() && in.peerFresh() && len(in.Peer.Unready) > 0
		add(unready, strings.Join(in.Peer.Unready, "; "))
		witness := WitnessCannotVote(in)
		add(witness != "" && !(unready && slices.Contains(in.Peer.Unready, witness)), witness)
	}
	if r.Paired() && (!in.isPrimary() || in.CanHandOver() && in.Peer.Streaming) {
		return why
	}
	if in.isPrimary() {
		p := &in.Peer
		add(!in.peerFresh(), "the standby "+in.Other+" is not reachable")
		if in.peerFresh() {
			add(p.Role == Absent || p.Role == Broken, "the standby "+in.Other+" has no complete copy of the data yet")
			add(p.Role == Stopped, "PostgreSQL on the standby "+in.Other+" is not running")
			add(p.Leaving, "the standby "+in.Other+" is being stopped")
			add(in.standbyUnfitForSync() != "", "commits can't wait for the standby "+in.Other+": "+in.standbyUnfitForSync())
			add(p.Role == Standby && !p.Streaming, "the standby "+in.Other+" is not streaming from the primary yet")
			stalled := p.Streaming && in.Delays()[StandbyWAL] && in.Delayed[StandbyWAL] > DiagnoseAfter
			add(stalled, "the standby "+in.Other+" is connected, but has stored nothing for "+
				in.Delayed[StandbyWAL].Round(time.Second).String()+
				": its disk is hung, or the network drops large packets (MTU). Run shimctl doctor on both data nodes")
			add(p.Role == Standby && p.Streaming && !stalled && in.Local.LagBytes > joinLagBytes,
				"the standby "+in.Other+" is still catching up")
		}
		add(in.Raft.Leader && in.Raft.WitnessHeard > voterLate, in.TheWitness()+" is not reachable")
		why = append(why, in.lateVoters()...)
		add(!in.Raft.Leader, "this primary has no contact with a majority")
	}
	if len(why) == n {
		why = append(why, "verifying that the standby is in sync")
	}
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
