package checks

import (
	"slices"

	"kineshim/internal/damage/scope"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
)

// outage returns the plan for a cluster without a serving primary. A last resort is offered only where
// package control accepts it.
func (v view) outage() observed.Outage {
	o := observed.Outage{
		Self: v.GetNode(), Other: v.OtherData(v.GetNode()), Witness: v.WitnessName(),
		Primary: v.GetPrimary(), Standby: v.OtherData(v.GetPrimary()),
		Uninitialized: v.GetPrimary() == "" && !v.Member(v.GetNode()).GetState().GetDataComplete(),
		Reasons:       v.GetNotArmed(),
	}

	// A refused server is running and has its data, so nothing has to be given up.
	if refused, ok := RefusedServer(v.StatusResponse); ok {
		o.SafeStep, o.Refused = observed.UpgradeServer, refused
		return o
	}

	switch {
	case v.isElecting():
		o.SafeStep = observed.AwaitElection
	case o.Uninitialized && v.lacksMajority():
		o.SafeStep = observed.StartNewCluster
	case v.lacksMajority():
		o.SafeStep = v.regainMajority()
	default:
		o.SafeStep = v.regainPrimary()
	}

	if !o.Uninitialized {
		o.LastResort = v.lastResort()
	}
	return o
}

// isElecting reports whether a majority is running without a leader.
func (v view) isElecting() bool { return v.GetLeader() == "" && v.reachesAnother() }

// lacksMajority reports whether the reporting server is on its own.
func (v view) lacksMajority() bool { return v.GetLeader() == "" && !v.reachesAnother() }

func (v view) reachesAnother() bool {
	return slices.ContainsFunc(v.GetNodes(), func(n *pb.NodeStatus) bool { return n.GetReachable() && !n.GetSelf() })
}

// regainMajority is the safe step of a server that is on its own.
//
// The other server is always enough. The witness may not be: it can have a newer record, by which
// the reporting server lacks writes.
func (v view) regainMajority() observed.SafeStep {
	other := v.OtherData(v.GetNode())
	otherIsOut, witnessIsOut := v.Member(other).GetExclusion() != "", v.Member(v.WitnessName()).GetExclusion() != ""

	switch {
	case otherIsOut && witnessIsOut:
		return observed.NoSafeStep
	case otherIsOut:
		return observed.ReturnWitness
	case witnessIsOut:
		return observed.ReturnOther
	case v.onlyInSync() == other:
		return observed.ReturnOtherFirst
	}
	return observed.ReturnEither
}

// regainPrimary is the safe step if there is a majority.
func (v view) regainPrimary() observed.SafeStep {
	primary, standby := v.servers()

	switch {
	case v.standbyNeedsPrimary():
		return observed.ReturnPrimaryForTransaction
	case v.soloPrimaryFailsToStart():
		return observed.FixSoloPrimary
	case primary == nil || primary.GetReachable():
		return observed.AwaitPrimary
	case v.onlyInSync() == primary.GetName():
		return observed.ReturnSoloPrimary
	case standby.GetState().AwaitsWALCheck():
		return observed.ReturnPrimaryOrAwaitCheck
	case v.GetPaused():
		return observed.ReturnPrimaryOrResume
	}
	return observed.AwaitPrimary
}

// lastResort returns the least destructive way to serve again without the safe step.
func (v view) lastResort() observed.LastResort {
	primary, standby := v.servers()

	switch {
	case v.lacksMajority():
		return v.withoutBothOthers()
	case primary == nil:
		return observed.LastResort{}
	case !primary.GetReachable():
		return v.withoutPrimary(primary, standby)
	case v.standbyNeedsPrimary(), v.soloPrimaryFailsToStart():
		return v.forceInstead(primary.GetName(), standby.GetName())
	}
	return observed.LastResort{}
}

// withoutBothOthers is the last resort of a server that is on its own.
func (v view) withoutBothOthers() observed.LastResort {
	self, other := v.GetNode(), v.OtherData(v.GetNode())

	switch {
	case hasUsableCopy(v.Member(self)):
		return observed.LastResort{Kind: observed.ServeAlone, Lost: other, AlsoLost: v.WitnessName(), Survivor: self}
	case self == v.GetPrimary(): // the remedy for its damage has the choices
		return observed.LastResort{}
	}
	return observed.LastResort{Kind: observed.RecoverFromBackup, Lost: other}
}

// withoutPrimary is the last resort of a standby that reaches only the witness.
func (v view) withoutPrimary(primary, standby *pb.NodeStatus) observed.LastResort {
	if !hasUsableCopy(standby) {
		return observed.LastResort{Kind: observed.RecoverFromBackup, Lost: primary.GetName()}
	}

	state := standby.GetState()
	waits := state.GetSnapshotPending() || state.AwaitsWALCheck()
	takesOver := standby.GetInSync() && !waits && damageOf(standby) <= scope.Applications
	isPromotable := state.GetRole() == "standby" || state.GetSnapshotPending()
	if takesOver || !isPromotable || v.GetLeader() == "" {
		return observed.LastResort{}
	}
	return observed.LastResort{Kind: observed.PromoteByForce, Lost: primary.GetName(), Survivor: standby.GetName()}
}

// forceInstead replaces a running primary with a standby that isn't in sync.
func (v view) forceInstead(primary, standby string) observed.LastResort {
	resort := observed.LastResort{Kind: observed.ReplacePrimary, Lost: primary, Survivor: standby}

	// Without the primary, the standby needs the witness for a majority.
	if witness := v.Member(v.WitnessName()); !witness.GetReachable() {
		resort.DownWitness = witness.GetName()
	}
	return resort
}

// standbyNeedsPrimary reports whether a standby is in sync, but can't take over from a primary that is down,
// because its PostgreSQL needs the end of a transaction to start.
func (v view) standbyNeedsPrimary() bool {
	primary, standby := v.servers()
	if !standby.GetReachable() || !standby.GetInSync() || !standby.GetState().GetSnapshotPending() {
		return false
	}

	state := primary.GetState()
	lacksData := state.GetRole() == "absent" || state.GetRole() == "broken"
	cannotServe := state.GetStartFailed() || lacksData || damageOf(primary) > scope.Applications
	return !primary.GetReachable() || cannotServe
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
