package decide

import (
	"strings"
	"time"
)

// longStall is how long a standby may store nothing before that can't be a burst of writes or a
// slow checkpoint.
const longStall = 5 * time.Second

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
		add(r.Paired() && in.peerFresh() && in.Peer.Unready != "", in.Peer.Unready)
		witness := WitnessCannotVote(in)
		add(witness != "" && !strings.Contains(strings.Join(why, ""), witness), witness)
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
			stalled := p.Role == Standby && p.Streaming && in.Local.StandbyStalled > longStall
			add(stalled, "the standby "+in.Other+" is connected, but has stored nothing for "+
				in.Local.StandbyStalled.Round(time.Second).String()+
				": its disk is hung, or the network drops large packets (MTU). Run shimctl doctor on both data nodes")
			add(p.Role == Standby && p.Streaming && !stalled && in.Local.LagBytes > joinLagBytes,
				"the standby "+in.Other+" is still catching up")
		}
		add(in.Raft.Leader && in.Raft.WitnessHeard > voterLate, in.TheWitness()+" is not reachable")
		add(in.Raft.Leader && in.peerFresh() && in.Raft.OtherHeard > voterLate && in.Peer.Disk.unfitToServe() == "",
			"the standby "+in.Other+" does not respond on its Raft port: "+
				"check its firewall, its disk (dmesg) and its log, or run shimctl doctor")
		add(in.Raft.answersButLags(in.Raft.WitnessHeard, in.Raft.WitnessFollowed),
			in.TheWitness()+" responds, but doesn't store the cluster record: check its disk and its log")
		add(in.Raft.answersButLags(in.Raft.OtherHeard, in.Raft.OtherFollowed),
			"the standby "+in.Other+" responds, but doesn't store the cluster record: check its disk and its log")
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
