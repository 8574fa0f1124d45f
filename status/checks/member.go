package checks

import (
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
)

func (v view) reachable(n *pb.NodeStatus) health.Condition {
	fail := func(params any) health.Condition {
		return health.Fail(healthcode.MemberUnreachable, n.GetName(), params)
	}
	dial := observed.Dial{From: v.GetNode(), Address: n.GetDialAddress(), Failure: n.GetDialFailure()}
	isWitness := n.GetRole() == pb.WitnessRole

	switch {
	case n.GetReachable() || n.GetSelf() || v.isArmed():
		return health.Pass(healthcode.MemberUnreachable, n.GetName())
	case n.GetUnreachableFrom() != "":
		return fail(observed.CutLink{Dial: observed.Dial{From: n.GetUnreachableFrom()}})
	case n.GetState().GetLeaving():
		reboot := healthcode.Lookup(healthcode.MemberUnreachable).Grace
		return fail(observed.ShutDown{Overdue: n.GetHeardMs() >= reboot.Milliseconds()})
	case v.GetOtherMayServe() && !isWitness:
		return fail(observed.CutLink{Dial: dial})
	}
	return fail(observed.Unreachable{Witness: isWitness, RemoteAddress: n.GetRemoteAddress(), Dial: dial})
}

func (v view) included(n *pb.NodeStatus) health.Condition {
	fail := func(params any) health.Condition { return health.Fail(healthcode.MemberExcluded, n.GetName(), params) }
	exclusion := healthcode.Exclusion(n.GetExclusion())

	switch {
	case n.GetState().GetVoid() != "" && (n.GetReachable() || n.GetSelf()):
		return fail(observed.VoidServer{Other: v.OtherData(n.GetName())})
	case exclusion == "" || v.isArmed():
		return health.Pass(healthcode.MemberExcluded, n.GetName())
	case exclusion == healthcode.NotJoined:
		return fail(observed.NotJoined{Witness: n.GetRole() == pb.WitnessRole, RemoteAddress: n.GetRemoteAddress()})
	}
	return fail(observed.RefusedMember{Reason: n.GetHealth(), LacksMajority: v.lacksMajority() && !v.GetServing()})
}

func (v view) postgres(n *pb.NodeStatus) health.Condition {
	name, s := n.GetName(), n.GetState()
	role, reason := s.GetRole(), s.GetRoleReason()
	fail := func(params any) health.Condition { return health.Fail(healthcode.PostgresNotReady, name, params) }

	switch {
	case role == "standby" && rejoinFailure(n) != "" && name != v.GetPrimary() && !v.isArmed():
		return fail(observed.FailedRejoin{Reason: reason})
	case role == "primary" || role == "standby" || v.isArmed():
		return health.Pass(healthcode.PostgresNotReady, name)
	case s.GetSnapshotPending() && (role == "stopped" || role == "starting"):
		return fail(observed.PendingSnapshot{
			Role: role, Reason: reason, Primary: v.OtherData(name), Serving: v.GetServing(),
		})
	}

	isHeldBack := (role == "absent" || role == "stopped") && reason != ""
	return fail(observed.IdlePostgres{
		Role: role, Reason: reason, Failing: isHeldBack || (role == "starting" && s.GetStartFailed()),
		Step: s.GetProgress().GetStep(), DoneBytes: s.GetProgress().GetDoneBytes(),
	})
}

// rejoinFailure returns the error that keeps a standby from starting, streaming or being repaired;
// "" if there is none.
func rejoinFailure(n *pb.NodeStatus) string {
	s := n.GetState()
	needsRebuild := s.GetRole() == "standby" && (!s.GetStreaming() || s.GetDataDamaged())
	failsToStart := s.GetStartFailed() && (s.GetRole() == "stopped" || s.GetRole() == "starting")
	if needsRebuild || failsToStart {
		return s.GetRoleReason()
	}
	return ""
}

func (v view) takeover(n *pb.NodeStatus) health.Condition {
	isBlocked := len(n.GetState().GetTakeoverProblems()) > 0 && n.GetInSync() && !v.isArmed()
	return health.FailIf(isBlocked, healthcode.TakeoverBlocked, n.GetName(), observed.BlockedTakeover{})
}

func (view) disk(n *pb.NodeStatus) health.Condition {
	name, s := n.GetName(), n.GetState()
	if s.GetDiskFailing() {
		return health.Fail(healthcode.DiskTrouble, name, observed.UnwritableDisk{Reason: s.GetDiskTrouble()})
	}
	return health.FailIf(s.GetDiskLow() || s.GetDiskFull(), healthcode.DiskTrouble, name,
		observed.FullDisk{Reason: s.GetDiskTrouble()})
}

func (view) lostWrites(n *pb.NodeStatus) health.Condition {
	saved, doubt := n.GetState().GetLostWrites(), n.GetState().GetLostWritesDoubt()
	return health.FailIf(saved != "", healthcode.WritesLost, n.GetName(),
		observed.LostWrites{Saved: saved, Certain: doubt == pb.DoubtNone, InFlight: doubt == pb.DoubtInFlight})
}
