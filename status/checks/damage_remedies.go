package checks

import (
	"slices"

	"kineshim/internal/damage"
	"kineshim/internal/damage/damagepb"
	"kineshim/internal/damage/scope"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
)

// repair returns the way to get good data again.
func (v view) repair() observed.Repair {
	primary, standby := v.servers()
	if primary == nil {
		return observed.Repair{}
	}

	var r observed.Repair
	worst := damageOf(primary)
	switch {
	case worst == scope.None && damageOf(standby) == scope.None:
		r.Plan = observed.NoRepairPlan
	case !primary.GetReachable():
		r = v.onlyCopyDamaged(standby)
	case worst <= scope.Applications && damageOf(standby) > worst:
		r = standbyRepair(primary, standby)
	case relieves(standby, primary):
		r.Plan = v.handover(primary, standby)
	default:
		r = v.withoutIntactCopy(primary, standby)
	}

	r.Primary, r.Standby = primary.GetName(), standby.GetName()
	r.SlowCheck = firstChecking(standby, primary)
	return r
}

// onlyCopyDamaged is for a damaged standby whose primary is unreachable.
func (v view) onlyCopyDamaged(standby *pb.NodeStatus) observed.Repair {
	r := observed.Repair{Plan: observed.ReturnIntactPrimary}
	if canBeWithdrawn(standby) {
		r.Retest = observed.RepeatCheck
	}

	canBePromoted := damageOf(standby) <= scope.Applications
	if !canBePromoted && !v.GetOtherMayServe() {
		r.LastResort = v.lastResort()
	}
	return r
}

// hasOnlyCorruptWAL reports whether a forced promotion makes the standby serve. A node that has lost
// WAL as the primary has the same finding, but it isn't in sync once it is the standby.
func hasOnlyCorruptWAL(standby *pb.NodeStatus) bool {
	return standby.GetInSync() && !slices.ContainsFunc(damagepb.Verdict(standby.GetState()), func(f damage.Finding) bool {
		return f.Scope > scope.Applications && f.Check != damage.LostWAL
	})
}

// standbyRepair is for a standby that the primary's copy can replace.
func standbyRepair(primary, standby *pb.NodeStatus) observed.Repair {
	source, target := primary.GetState().GetIntegrity(), standby.GetState().GetIntegrity()
	switch {
	case target.GetRepairObstacle() == pb.RepairGaveUp:
		return observed.Repair{
			Plan: observed.ClonesWereDamaged, Rebuild: rebuildOf(standby), Databases: damagedDatabases(standby),
		}
	case target.GetRepairObstacle() == pb.RepairNoSpace:
		return observed.Repair{Plan: observed.CloneLacksSpace, Err: target.GetRepairError()}
	case target.GetRepairObstacle() == pb.RepairCloneFailed:
		return observed.Repair{Plan: observed.CloneFailed, Err: target.GetRepairError()}
	case source.GetRepairObstacle() == pb.RepairReindexFailed:
		return observed.Repair{Plan: observed.SourceReindexFailed, Err: source.GetRepairError()}
	case source.GetRepairObstacle() == pb.RepairUnverified:
		return observed.Repair{Plan: observed.SourceUnverified, Err: source.GetRepairError()}
	case rejoinFailure(standby) != "":
		return observed.Repair{Plan: observed.CloneRejoinFailed, Err: rejoinFailure(standby)}
	}
	return observed.Repair{Plan: observed.AwaitClone}
}

// firstChecking returns the first of the nodes whose check delays a repair; "" if none does.
func firstChecking(nodes ...*pb.NodeStatus) string {
	for _, n := range nodes {
		if n.GetReachable() && n.GetState().GetIntegrity().GetRepairObstacle() == pb.RepairChecking {
			return n.GetName()
		}
	}
	return ""
}

// relieves reports whether the standby is going to take over from a damaged primary. One that
// streams from a serving primary gets in sync by itself.
func relieves(standby, primary *pb.NodeStatus) bool {
	s := standby.GetState()
	return standby.GetReachable() && damageOf(standby) < min(damageOf(primary), scope.Files) &&
		s.GetDataComplete() && !s.GetStartFailed() && !s.GetDiskFailing() &&
		(standby.GetInSync() || s.GetStreaming() && primary.GetState().GetGateOpen())
}

// handover returns what that takeover waits for.
func (v view) handover(primary, standby *pb.NodeStatus) observed.RepairPlan {
	witness := v.Member(v.WitnessName())
	switch {
	case witness != nil && !witness.GetReachable() && !standby.GetInSync():
		return observed.HandoverNeedsWitness
	case primary.GetState().GetIntegrity().GetRepairObstacle() == pb.RepairHandoverLimit:
		return observed.HandoverAtLimit
	case v.GetPaused():
		return observed.HandoverPaused
	}
	return observed.AwaitHandover
}

// withoutIntactCopy is for a damaged primary that no standby relieves.
func (v view) withoutIntactCopy(primary, standby *pb.NodeStatus) observed.Repair {
	own, other := damagepb.Verdict(primary.GetState()), damagepb.Verdict(standby.GetState())
	r := observed.Repair{
		Plan: observed.NoIntactCopy, Retest: retestOf(primary), StandbyCopy: copyOf(standby),
		Rebuild: rebuildOf(primary), Databases: damagedDatabases(primary),
		StandbyMayHaveTables: standby.GetReachable() && other.MayOutdo(own),
		LastResort:           v.forceInstead(primary.GetName(), standby.GetName()),
	}

	// A restore of the keys needs a primary that serves.
	if !primary.GetState().GetGateOpen() {
		switch damageOf(primary) {
		case scope.Keys:
			r.Rebuild = observed.RebuildClusterOrServe
		case scope.Files:
			r.Rebuild = observed.RebuildCluster
		}
	}
	return r
}

func retestOf(primary *pb.NodeStatus) observed.Retest {
	olderRelease := len(primary.GetState().GetIntegrity().GetFindings()) == 0
	switch {
	case canBeWithdrawn(primary):
		return observed.RepeatCheck
	case olderRelease || damageOf(primary) == scope.Keys:
		return observed.NoRetest
	}
	return observed.ScrubAgain
}

func copyOf(standby *pb.NodeStatus) observed.StandbyCopy {
	switch {
	case !standby.GetReachable():
		return observed.CopyUnreachable
	case damageOf(standby) > scope.Applications:
		return observed.CopyDamaged
	case standby.GetState().GetDataComplete():
		return observed.CopyComplete
	}
	return observed.CopyIncomplete
}

// rebuildOf returns the least that replaces the node's damaged data.
func rebuildOf(n *pb.NodeStatus) observed.Rebuild {
	switch {
	case damageOf(n) == scope.Templates:
		return observed.RecreateTemplate
	case damageOf(n) == scope.Applications:
		return observed.RestoreDatabases
	case isConfinedToTable(n):
		return observed.RestoreKeys
	}
	return observed.RebuildCluster
}

func damagedDatabases(n *pb.NodeStatus) (names []string) {
	for _, f := range damagepb.Verdict(n.GetState()) {
		if f.Scope == scope.Applications && !slices.Contains(names, f.Database) {
			names = append(names, f.Database)
		}
	}
	return names
}

// canBeWithdrawn reports whether shimctl verify repeats the checks behind the node's worst findings.
func canBeWithdrawn(n *pb.NodeStatus) bool {
	return !slices.ContainsFunc(damagepb.Verdict(n.GetState()), func(f damage.Finding) bool {
		byScrub := (f.Check == damage.Memory || f.Check == damage.Remedied) && n.GetState().GetGateOpen()
		return f.Scope == damageOf(n) && !f.Check.Repeatable() && !byScrub
	})
}

// isConfinedToTable reports whether a restore of the keys replaces all that is known to be damaged in
// our own databases.
func isConfinedToTable(n *pb.NodeStatus) bool {
	return !slices.ContainsFunc(damagepb.Verdict(n.GetState()), func(f damage.Finding) bool {
		return f.Scope == scope.Files && f.Check != damage.TableRows && !f.OfKeys
	})
}
