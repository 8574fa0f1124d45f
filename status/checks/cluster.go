package checks

import (
	"fmt"
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
)

const investigate = "run shimctl doctor on both data nodes, and read kineshim's log there (journalctl -u kineshim)"

// waitBriefly is the advice if no cause is known.
func waitBriefly(c health.Condition) health.Condition {
	return c.Wait("wait a few seconds. If nothing changes: "+investigate, investigate, "")
}

// ownExclusion returns the conditions of a server that is out of the cluster. What it knows about the
// others is out of date.
func (v view) ownExclusion() (_ []health.Condition, excluded bool) {
	self := v.Member(v.GetNode())
	// The others have renewed the CA without it. It can't verify them, so it only suspects a replacement.
	disowned := !v.GetServing() && slices.ContainsFunc(v.GetNodes(), func(n *pb.NodeStatus) bool {
		return healthcode.Exclusion(n.GetExclusion()) == healthcode.Disowned
	})
	other := v.Member(v.OtherData(v.GetNode()))
	var c health.Condition
	switch {
	case self.GetState().GetVoid() != "" && other.GetState().GetVoid() != "" && other.GetReachable():
		return v.bothExcluded(), true
	case self.GetState().GetVoid() != "":
		c = v.included(self)
	case disowned:
		c = health.Fail(healthcode.MemberExcluded, v.GetNode(), nil).Say("%s has probably been replaced.", v.GetNode()).
			Do(fmt.Sprintf("to make %s a member again, on %s: shimctl node replace %[1]s", v.GetNode(), other.GetName()))
	default:
		return nil, false
	}
	return []health.Condition{c.Because(v.GetNotArmed()...), health.Unsure(health.DatastoreUnavailable, "", nil).Say(
		"%s", fmt.Sprintf("%s For the datastore's state, run shimctl status on %s.", c.Summary, v.OtherData(v.GetNode())))}, true
}

// bothExcluded is for servers that were both restored or copied, so that neither can replace the other.
func (v view) bothExcluded() []health.Condition {
	const remedy = "on the server with the newest data: shimctl serve --alone --force (first shows what would be " +
		"lost). Then re-enroll the other members"
	return []health.Condition{
		health.Fail(healthcode.MemberExcluded, v.GetNode(), nil).Say("%s is no longer a member of the cluster.", v.GetNode()).Do(remedy),
		healthcode.AsPlan(health.Fail(health.DatastoreUnavailable, "", nil).Say("DATASTORE UNAVAILABLE: both servers are out of the cluster.").
			Because(v.GetNotArmed()...), remedy),
	}
}

func (v view) available() health.Condition {
	if v.GetServing() {
		return health.Pass(health.DatastoreUnavailable, "")
	}
	if v.GetOtherMayServe() {
		return v.unavailableHere()
	}
	if self := v.Member(v.GetNode()); len(self.GetState().GetSplitFrom()) > 0 {
		return health.Fail(health.DatastoreUnavailable, "", nil).Say(
			"DATASTORE UNAVAILABLE: clients get errors on %s, because the cluster is split.", v.GetNode()).
			Do(v.splitAdvice(self)...)
	}

	what := fmt.Sprintf("clients get errors. The primary is %s", v.GetPrimary())
	switch {
	case v.GetPrimary() != "":
	case v.Member(v.GetNode()).GetState().GetDataComplete():
		what = v.GetNode() + " has not reached a majority since it started"
	default:
		what = "this cluster has not been initialized yet"
	}
	return v.withPlan(health.Fail(health.DatastoreUnavailable, "", nil).Say("DATASTORE UNAVAILABLE: %s.", what).
		Because(v.reasons()...))
}

// unavailableHere is for a server that reaches only the witness, which hears the other server. Its
// record may be out of date, so only the other server's status shows who is in sync.
func (v view) unavailableHere() health.Condition {
	self, other := v.GetNode(), v.OtherData(v.GetNode())
	stopOther := fmt.Sprintf("if shimctl status on %s shows that it isn't serving either, and that %s is in sync: "+
		"stop kineshim on %[1]s, so that %[2]s can take over", other, self)

	return healthcode.AsPlan(health.Fail(health.DatastoreUnavailable, "", nil).Say(
		"DATASTORE UNAVAILABLE: clients get errors on %s. %s may be serving.", self, other).
		Because(v.reasons()...).Do(checkLink(self, other), stopOther), "")
}

func (v view) writes() health.Condition {
	primary := v.Member(v.GetPrimary())
	switch trouble := primary.GetState().GetWriteTrouble(); {
	case !v.GetServing():
		return health.Unsure(health.WritesStalled, "", nil)
	case trouble == "" || !primary.GetReachable():
		return health.Pass(health.WritesStalled, "")
	default:
		return health.Fail(health.WritesStalled, "", nil).Say("WRITES ARE STALLED on the primary %s.", primary.GetName()).
			Because(fmt.Sprintf("on the primary %s, %s", primary.GetName(), trouble)).
			Do("check the disks of both servers (dmesg, iostat), and " + investigate)
	}
}

func (v view) armed() health.Condition {
	c := healthcode.Failover(v.GetPrimary(), v.OtherData(v.GetPrimary()), v.isArmed())
	if !c.Fails() {
		return c
	}
	if v.OnlyAddressesDisarm() {
		c.Summary = fmt.Sprintf("%s is the primary. Automatic failover is NOT ARMED: if %[1]s fails, %s takes over, "+
			"but some clients can't reach it.", v.GetPrimary(), v.OtherData(v.GetPrimary()))
	}
	if v.GetPrimary() == "" {
		c.Summary = fmt.Sprintf("%s is the primary. Failover readiness is unknown: "+
			"%s has not reached a majority since it started.", v.OtherData(v.GetNode()), v.GetNode())
	}
	return waitBriefly(c.Because(v.reasons()...))
}

// reasons returns why failover isn't armed. There always is one.
func (v view) reasons() []string {
	switch {
	case len(v.GetNotArmed()) > 0:
		return v.GetNotArmed()
	case v.GetPaused():
		return []string{"automatic failover is paused"}
	}
	return []string{v.GetNode() + " gives no reason"}
}

// isArmed reports whether failover is armed, which rules out all that could prevent it.
func (v view) isArmed() bool { return v.GetServing() && v.GetArmed() }

func (v view) paused() health.Condition {
	if !v.GetPaused() {
		return health.Pass(healthcode.FailoverPaused, "")
	}

	c := health.Fail(healthcode.FailoverPaused, "", nil).Say("Automatic failover is paused.")
	if !v.GetServing() { // resuming needs a majority, and the outage's plan says when it helps
		return c
	}
	return c.Do("after the maintenance: shimctl resume")
}
