package decide

import (
	"fmt"

	"kineshim/internal/record"
)

// raftRules decide what to propose, and to whom to offer the leadership.
var raftRules = []rule{
	{
		name: "settle",
		when: func(in *Input) bool { return in.Pairing && in.Raft.Leads() },
		do:   do(Settle),
		why:  because("the outcome of the pairing is unknown, and must not be treated as a failure"),
	},
	{
		name: "init",
		when: func(in *Input) bool {
			return !in.Record.Initialized() && in.Founder && in.Raft.Leads() && in.Local.Role == Standby &&
				in.Local.SystemID != 0
		},
		do: func(in *Input) Step {
			return Step{Action: Propose, Command: record.Command{Kind: record.Init, Node: in.Self, SystemID: in.Local.SystemID,
				Why: record.NoteStartLevel()}}
		},
		why: because("the first database has been created"),
	},
	{
		name: "force",
		when: func(in *Input) bool {
			frozen := in.Local.Role == Standby && in.Local.Frozen
			lossIsAccepted := in.canReplayAll() || in.Request.ForceAcceptsWALLoss
			ready := (frozen && lossIsAccepted) || (in.Local.Role == Stopped && in.Local.SnapshotPending)
			hasClustersData := in.Local.SystemID == in.Record.SystemID || in.HasFormer()
			return in.forces() && in.otherIsPrimary() && in.Raft.Leads() && ready && hasClustersData
		},
		do: func(in *Input) Step {
			c := record.Command{Kind: record.Force, Node: in.Self}
			c.Why = record.Notes{UnverifiedPromotion: in.Local.SnapshotPending}.Encode()
			if in.HasFormer() {
				c.SystemID = in.Local.SystemID
			}
			return Step{Action: Propose, Command: c}
		},
		why: because("an operator forced it and accepted the data loss"),
	},
	{
		name: RuleDisown,
		when: func(in *Input) bool { return in.Raft.Leads() && in.mustDisown() },
		do: func(in *Input) Step {
			return Step{Action: Propose, Command: record.Command{Kind: record.Promote, Node: in.Self,
				Timeline: in.Record.Timeline, Why: record.NoteDisowned(in.Local.TookOverAt)}}
		},
		why: because("this node took over, but can't serve: the other one may take over again"),
	},
	{
		name: "record-timeline",
		when: func(in *Input) bool {
			unrecorded := in.Record.Timeline != in.Local.Timeline && !in.timelineTaken()
			// Recording ends the fallback, so the engine must first show that this node can serve.
			needsFallback := in.Record.Provisional() && !in.Local.Engine
			return in.serves() && in.Raft.Leads() && in.Record.Solo() && unrecorded && !needsFallback
		},
		do: func(in *Input) Step {
			return Step{Action: Propose, Command: record.Command{Kind: record.Timeline, Timeline: in.Local.Timeline,
				SwitchLSN: in.Local.PromotedLSN}}
		},
		why: func(in *Input) string { return fmt.Sprintf("PostgreSQL serves on timeline %d", in.Local.Timeline) },
	},
	{
		name: "relieve",
		when: func(in *Input) bool { return in.Raft.Leader && in.reliefBecause() != "" },
		do:   func(in *Input) Step { return Step{Action: HandOver, To: in.Other} },
		why:  func(in *Input) string { return "asking the standby to take over: " + in.reliefBecause() },
	},
	{
		name: "restart-epoch",
		when: func(in *Input) bool {
			dataIsFit := in.notPromotableBecause() == "" && in.mayPromoteData()
			ready := in.Local.Frozen && !in.awaitsOther() && !in.Request.Stopping
			return in.isPrimary() && in.Raft.Leads() && in.needsNewEpoch() && dataIsFit && ready
		},
		do:  promotion,
		why: because("this primary was restarted: it serves again, alone, in a new epoch"),
	},
	{
		name: "go-solo",
		when: func(in *Input) bool {
			// Only while it serves: a primary that has lost its data must not exclude the node that
			// has them. If its data exist but aren't served, it begins a new epoch instead, which
			// is solo.
			return in.serves() && in.Raft.Leads() && in.Record.Paired() && in.soloBecause() != ""
		},
		do: func(in *Input) Step {
			return Step{Action: Propose, Command: record.Command{Kind: record.Solo}}
		},
		why: func(in *Input) string { return in.soloBecause() },
	},
	{
		// Before "pair", so that a new cluster has its level by the time it is armed.
		name: "raise-level",
		when: func(in *Input) bool { return in.mayPair() && in.belowStartLevel() },
		do: func(in *Input) Step {
			return Step{Action: Propose, Command: record.Command{Kind: record.Raise, Level: in.Record.Level() + 1}}
		},
		why: because(record.WhyStartLevel),
	},
	{
		name: "pair",
		when: (*Input).mayPair,
		do: func(in *Input) Step {
			return Step{Action: Propose, Command: record.Command{Kind: record.Pair, Node: in.Other,
				Timeline: in.Record.Timeline}}
		},
		why: func(in *Input) string {
			if !in.WitnessCanVote() {
				return "for " + in.Request.Waiver.purpose() + ": every commit waits for the standby"
			}
			return "all three are healthy and every commit waits for the standby"
		},
	},
	{
		name: "take-over",
		when: func(in *Input) bool { return in.takeOverBecause() != "" && in.canReplayAll() && in.checked() },
		do:   promotion,
		why:  func(in *Input) string { return in.takeOverBecause() },
	},
	{
		name: "hand-back",
		when: func(in *Input) bool {
			// A primary that asks to be relieved would transfer the leadership again, and each election
			// restarts the wait.
			keepsWaiting := in.Peer.Relief && in.awaitsOtherWAL()
			needsLeadership := in.takeOverBecause() != "" || in.forces() || keepsWaiting

			primaryCanRun := in.Peer.Role.Runs() || in.primaryMayAwaitConfirmation()
			primaryIsReady := in.peerFresh() && in.Peer.SinceLeader && primaryCanRun
			return in.Raft.Leads() && in.otherIsPrimary() && primaryIsReady && !needsLeadership
		},
		do: func(in *Input) Step {
			if in.onlyWitnessReachesOther() {
				return Step{Action: HandOver, To: in.Witness}
			}
			return Step{Action: HandOver, To: in.Other}
		},
		why: because("the primary is healthy and should lead"),
	},
	{
		// The witness votes for no other node while this node leads, which would lock the primary out. If
		// no voter hears the primary, this node keeps the leadership for a forced promotion.
		name: "hand-back-unreachable",
		when: func(in *Input) bool {
			unreachable := !in.peerFresh() && !in.Peer.Refused
			heardByWitness := in.Raft.WitnessHearsOther && in.Raft.LeadsFor > witnessRemembers
			running := in.Raft.OtherHeard <= in.Timing.Silence || heardByWitness

			staysStandby := in.mayNotTakeOver() && !in.forces()
			return in.Raft.Leads() && in.otherIsPrimary() && unreachable && running && staysStandby
		},
		do: func(in *Input) Step {
			if in.Raft.OtherHeard <= in.Timing.Silence {
				return Step{Action: HandOver, To: in.Other}
			}
			return Step{Action: HandOver, To: in.Witness}
		},
		why: because("the primary is running, though unreachable from here, and this node may not take over"),
	},
	{
		name: "hand-to-founder",
		when: func(in *Input) bool {
			return in.Raft.Leads() && !in.Record.Initialized() && !in.Founder && in.peerFresh()
		},
		do:  func(in *Input) Step { return Step{Action: HandOver, To: in.Other} },
		why: because("the other node initializes the cluster"),
	},
	{
		name: "renew-term",
		when: func(in *Input) bool { return in.isPrimary() && in.Raft.Leads() && in.Raft.Forfeited },
		do: func(in *Input) Step {
			if in.Raft.WitnessHeard <= in.Timing.Silence {
				return Step{Action: HandOver, To: in.Witness}
			}
			return Step{Action: HandOver, To: in.Other}
		},
		why: because("the leadership transfer failed: a new lease needs a new term"),
	},
}

// mayPair reports whether commits wait for the standby, and all three members are healthy, or the
// witness is waived.
func (in *Input) mayPair() bool {
	local, raft := &in.Local, &in.Raft
	serving := in.serves() && local.EpochCommitted && local.Engine
	mayPropose := raft.Leads() && raft.LeaseLeft > 0 && in.Record.Solo() && !in.Pairing
	commitsWait := !local.Solo && local.Proven && in.standbyEligible()

	votersSuffice := in.standbyCanVote() && (in.WitnessCanVote() || in.Request.Waiver.holds())
	busy := in.givesUpRole() || in.Request.Replace != ""

	return serving && mayPropose && commitsWait && votersSuffice && !busy
}

// belowStartLevel reports whether the cluster is new, and no member is known to lack its next level.
// The voter refuses the proposal until it knows them all.
func (in *Input) belowStartLevel() bool {
	level := in.Record.Level()
	return level < in.Record.StartLevel() && (in.Raft.CommonLevel == 0 || level < in.Raft.CommonLevel)
}
