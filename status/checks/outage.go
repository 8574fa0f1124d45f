package checks

import (
	"fmt"
	"slices"
	"time"

	"kineshim/internal/damage/scope"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
)

// This is the plan for a cluster without a serving primary; see health.Condition.AsPlan. A last resort
// is offered only where package control accepts it.

// longElection is longer than an election takes on the slowest supported disks.
const longElection = 20 * time.Second

// withPlan adds the advice to an outage.
func (v view) withPlan(c health.Condition) health.Condition {
	// A refused server is running and has its data, so nothing has to be given up.
	if refused := RefusedServer(v.StatusResponse); refused != nil {
		return healthcode.AsPlan(c.Do(UpgradeRefused(refused)), "")
	}

	isNew := v.GetPrimary() == "" && !v.Member(v.GetNode()).GetState().GetDataComplete()

	switch {
	case v.isElecting():
		c = c.Do("a majority is running, but has no leader yet. If this persists: sudo shimctl doctor").
			IfLasting(longElection, "check the disks of all members (dmesg, iostat): an election must write to them")
	case isNew && v.lacksMajority():
		c = c.Do("start kineshim on the server where kineshim init was run, and on at least one other member")
	case v.lacksMajority():
		c = c.Do(v.regainMajority())
	default:
		c = c.Do(v.regainPrimary())
	}

	if len(c.Remedy) == 0 {
		c = waitBriefly(c)
	}
	if isNew {
		return c
	}
	return healthcode.AsPlan(c, v.lastResort())
}

// isElecting reports whether a majority is running without a leader.
func (v view) isElecting() bool { return v.GetLeader() == "" && v.reachesAnother() }

// lacksMajority reports whether the reporting server is on its own.
func (v view) lacksMajority() bool { return v.GetLeader() == "" && !v.reachesAnother() }

func (v view) reachesAnother() bool {
	return slices.ContainsFunc(v.GetNodes(), func(n *pb.NodeStatus) bool { return n.GetReachable() && !n.GetSelf() })
}

// regainMajority is the safe step of a server that is on its own; "" if no member can return.
//
// The other server is always enough. The witness may not be: it can have a newer record, by which
// the reporting server lacks writes.
func (v view) regainMajority() string {
	self, other, witness := v.GetNode(), v.OtherData(v.GetNode()), v.WitnessName()
	otherIsOut, witnessIsOut := v.Member(other).GetExclusion() != "", v.Member(witness).GetExclusion() != ""

	const onlyOne = "bring back %s: %s needs it for a majority"
	switch {
	case otherIsOut && witnessIsOut:
		return ""
	case otherIsOut:
		return fmt.Sprintf(onlyOne, witness, self)
	case witnessIsOut:
		return fmt.Sprintf(onlyOne, other, self)
	case v.onlyInSync() == other:
		return fmt.Sprintf("%s. If that is impossible, bring back %s for a majority, and read the status again",
			bringBack(other), witness)
	}
	return fmt.Sprintf("bring back %s or %s, preferably %[1]s: %[3]s needs one of them for a majority",
		other, witness, self)
}

// regainPrimary is the safe step if there is a majority; "" if a failover or a start will follow.
func (v view) regainPrimary() string {
	primary, standby := v.servers()

	switch {
	case v.standbyNeedsPrimary():
		return needsPrimary(primary.GetName(), standby.GetName())
	case v.soloPrimaryFailsToStart():
		return fmt.Sprintf("fix what keeps PostgreSQL on %s from starting: %s", primary.GetName(),
			hasEveryWrite(primary.GetName()))
	case primary == nil || primary.GetReachable():
		return ""
	case v.onlyInSync() == primary.GetName():
		return bringBack(primary.GetName())
	case standby.GetState().AwaitsWALCheck():
		return fmt.Sprintf("bring back %s, or wait for the check on %s. If that keeps failing, fix its cause",
			primary.GetName(), standby.GetName())
	case v.GetPaused():
		return fmt.Sprintf("bring back %s, or let %s take over: sudo shimctl resume", primary.GetName(), standby.GetName())
	}
	return ""
}

// lastResort returns the least destructive way to serve again without the safe step; "" if there is none.
func (v view) lastResort() string {
	primary, standby := v.servers()

	switch {
	case v.lacksMajority():
		return v.withoutBothOthers()
	case primary == nil:
		return ""
	case !primary.GetReachable():
		return v.withoutPrimary(primary, standby)
	case v.standbyNeedsPrimary(), v.soloPrimaryFailsToStart():
		return fmt.Sprintf("only if %s can't be repaired, give up the writes that %s lacks: %s",
			primary.GetName(), standby.GetName(), v.forceInstead(primary.GetName(), standby.GetName()))
	}
	return ""
}

// withoutBothOthers is the last resort of a server that is on its own. It never includes --force: the
// command asks for that itself, after it has shown the loss.
func (v view) withoutBothOthers() string {
	self := v.Member(v.GetNode())
	other := v.OtherData(self.GetName())

	switch {
	case hasUsableCopy(self):
		return fmt.Sprintf("only if %s, give up any writes that %s lacks (the command first shows the loss, and how "+
			"to confirm it). On %[2]s: sudo shimctl serve --alone", healthcode.BothLost(other, v.WitnessName()), self.GetName())
	case self.GetName() == v.GetPrimary(): // the remedy for its damage has the choices
		return ""
	}
	return healthcode.RecoverFromBackup(other + " is permanently lost")
}

// withoutPrimary is the last resort of a standby that reaches only the witness.
func (v view) withoutPrimary(primary, standby *pb.NodeStatus) string {
	lost, state := primary.GetName()+" is permanently lost", standby.GetState()
	if !hasUsableCopy(standby) {
		return healthcode.RecoverFromBackup(lost)
	}

	waits := state.GetSnapshotPending() || state.AwaitsWALCheck()
	takesOver := standby.GetInSync() && !waits && damageOf(standby) <= scope.Applications
	isPromotable := state.GetRole() == "standby" || state.GetSnapshotPending()
	if takesOver || !isPromotable || v.GetLeader() == "" {
		return ""
	}
	return fmt.Sprintf("only if %s, give up the writes that %s lacks (the command first shows the loss). "+
		"On %[2]s: sudo shimctl promote %[2]s --force", lost, standby.GetName())
}

// forceInstead is the remedy that replaces a running primary with a standby that isn't in sync.
func (v view) forceInstead(primary, standby string) string {
	steps := fmt.Sprintf("stop kineshim on %s, and on %s run shimctl promote %[2]s --force "+
		"(first shows what would be lost)", primary, standby)

	// Without the primary, the standby needs the witness for a majority.
	if witness := v.Member(v.WitnessName()); witness != nil && !witness.GetReachable() {
		return fmt.Sprintf("bring back %s, %s", witness.GetName(), steps)
	}
	return steps
}

// hasUsableCopy reports whether an operator can make the server serve its data.
func hasUsableCopy(n *pb.NodeStatus) bool {
	if damageOf(n) > scope.Applications {
		return hasOnlyCorruptWAL(n)
	}
	return n.GetState().GetDataComplete()
}

// soloPrimaryFailsToStart reports whether the standby's copy is the only alternative to fixing the
// primary's PostgreSQL. Known damage has its own advice.
func (v view) soloPrimaryFailsToStart() bool {
	primary, standby := v.servers()
	failsToStart := primary.GetReachable() && primary.GetState().GetStartFailed()
	standbyHasData := standby.GetReachable() && standby.GetState().GetDataComplete()

	return v.onlyInSync() != "" && failsToStart && standbyHasData && damageOf(primary) <= scope.Applications
}

// servers returns the primary and the standby. The primary is nil if the record names none.
func (v view) servers() (primary, standby *pb.NodeStatus) {
	return v.Member(v.GetPrimary()), v.Member(v.OtherData(v.GetPrimary()))
}

// onlyInSync returns the solo primary; "" if there is none.
func (v view) onlyInSync() string {
	if inSync := v.GetInSync(); len(inSync) == 1 {
		return inSync[0]
	}
	return ""
}

func bringBack(server string) string { return "bring back " + server + ": " + hasEveryWrite(server) }

func hasEveryWrite(server string) string {
	return "only " + server + " is guaranteed to have every acknowledged write"
}
