package checks

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
)

// ownExclusion returns the conditions of a server that is out of the cluster. What it knows about the
// others is out of date.
func (v view) ownExclusion() (_ []health.Condition, excluded bool) {
	self, other := v.GetNode(), v.OtherData(v.GetNode())
	isVoid := v.Member(self).GetState().GetVoid() != ""
	otherIsVoid := v.Member(other).GetState().GetVoid() != "" && v.Member(other).GetReachable()
	disowned := !v.GetServing() && slices.ContainsFunc(v.GetNodes(), func(n *pb.NodeStatus) bool {
		return healthcode.Exclusion(n.GetExclusion()) == healthcode.Disowned
	})

	switch {
	case isVoid && otherIsVoid:
		out := observed.BothOutOfCluster{Reasons: v.GetNotArmed()}
		return []health.Condition{
			health.Fail(healthcode.MemberExcluded, self, out), health.Fail(health.DatastoreUnavailable, "", out),
		}, true
	case isVoid || disowned:
		out := observed.OutOfCluster{Self: self, Other: other, Disowned: !isVoid, Reasons: v.GetNotArmed()}
		return []health.Condition{
			health.Fail(healthcode.MemberExcluded, self, out), health.Unsure(health.DatastoreUnavailable, "", out),
		}, true
	}
	return nil, false
}

func (v view) available() health.Condition {
	self := v.Member(v.GetNode())
	switch {
	case v.GetServing():
		return health.Pass(health.DatastoreUnavailable, "")
	case v.GetOtherMayServe():
		return health.Fail(health.DatastoreUnavailable, "",
			observed.LocalOutage{Self: v.GetNode(), Other: v.OtherData(v.GetNode()), Reasons: v.GetNotArmed()})
	case len(self.GetState().GetSplitFrom()) > 0:
		return health.Fail(health.DatastoreUnavailable, "", v.splitAdvice(self))
	}
	return health.Fail(health.DatastoreUnavailable, "", v.outage())
}

func (v view) writes() health.Condition {
	if !v.GetServing() {
		return health.Unsure(health.WritesStalled, "", nil)
	}

	primary := v.Member(v.GetPrimary())
	stall := observed.StalledWrites{Primary: primary.GetName(), Reason: primary.GetState().GetWriteTrouble()}
	return health.FailIf(stall.Reason != "" && primary.GetReachable(), health.WritesStalled, "", stall)
}

func (v view) armed() health.Condition {
	state := observed.Failover{Primary: v.GetPrimary(), Standby: v.OtherData(v.GetPrimary())}
	if v.isArmed() {
		return health.Condition{Code: health.FailoverNotArmed, Status: health.OK, Params: state}
	}

	if state.Primary == "" {
		state = observed.Failover{Primary: v.OtherData(v.GetNode()), Standby: v.GetNode(), NoRecord: true}
	}
	state.OnlyAddresses = v.OnlyAddressesDisarm()

	// A primary always gives an unreachable standby as a reason. MemberUnreachable says that already.
	lacksStandby := v.GetServing() && state.Primary == v.GetNode() && !v.Member(state.Standby).GetReachable()
	if !lacksStandby || len(v.GetNotArmed()) > 1 {
		state.Reasons = v.GetNotArmed()
	}
	return health.Fail(health.FailoverNotArmed, "", state)
}

// isArmed reports whether failover is armed, which rules out all that could prevent it.
func (v view) isArmed() bool { return v.GetServing() && v.GetArmed() }

func (v view) paused() health.Condition {
	return health.FailIf(v.GetPaused(), healthcode.FailoverPaused, "", observed.FailoverPause{Serving: v.GetServing()})
}
