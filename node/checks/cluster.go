package checks

import (
	"fmt"
	"slices"
	"time"

	"kineshim/internal/damage/scope"
	"kineshim/internal/health"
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
		return health.Exclusion(n.GetExclusion()) == health.Disowned
	})
	other := v.Member(v.OtherData(v.GetNode()))
	var c health.Condition
	switch {
	case self.GetState().GetVoid() != "" && other.GetState().GetVoid() != "" && other.GetReachable():
		return v.bothExcluded(), true
	case self.GetState().GetVoid() != "":
		c = v.included(self)
	case disowned:
		c = health.Fail(health.MemberExcluded, v.GetNode(), "%s has probably been replaced.", v.GetNode()).
			Do("to make this machine a member again, on the other server: shimctl node replace " + v.GetNode())
	default:
		return nil, false
	}
	return []health.Condition{c.Because(v.GetNotArmed()...), health.Unsure(health.DatastoreUnavailable, "",
		fmt.Sprintf("%s For the datastore's state, run shimctl status on %s.", c.Summary, v.OtherData(v.GetNode())))}, true
}

// bothExcluded is for servers that were both restored or copied, so that neither can replace the other.
func (v view) bothExcluded() []health.Condition {
	const remedy = "on the server with the newest data: shimctl serve --alone --force (first shows what would be " +
		"lost). Then re-enroll the other members"
	return []health.Condition{
		health.Fail(health.MemberExcluded, v.GetNode(), "%s is no longer a member of the cluster.", v.GetNode()).Do(remedy),
		health.Fail(health.DatastoreUnavailable, "", "DATASTORE UNAVAILABLE: both servers are out of the cluster.").
			Because(v.GetNotArmed()...).Do(remedy),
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
		return health.Fail(health.DatastoreUnavailable, "",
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
	c := health.Fail(health.DatastoreUnavailable, "", "DATASTORE UNAVAILABLE: %s.", what).
		Because(v.reasons()...).Do(v.outageAdvice()...)
	if v.isElecting() {
		c = c.IfLasting(longElection, "check the disks of all members (dmesg, iostat): an election must write to them")
	}
	if len(c.Remedy) == 0 {
		return waitBriefly(c)
	}
	return c
}

// unavailableHere is for a server that reaches only the witness, which hears the other server. Its
// record may be out of date, so only the other server's status shows who is in sync.
func (v view) unavailableHere() health.Condition {
	self, other := v.GetNode(), v.OtherData(v.GetNode())
	stopOther := fmt.Sprintf("if shimctl status on %s shows that it isn't serving either, and that %s is in sync: "+
		"stop kineshim on %[1]s, so that %[2]s can take over", other, self)

	return health.Fail(health.DatastoreUnavailable, "",
		"DATASTORE UNAVAILABLE: clients get errors on %s. %s may be serving.", self, other).
		Because(v.reasons()...).Do(checkLink(self, other), stopOther)
}

// longElection is longer than an election takes on the slowest supported disks.
const longElection = 20 * time.Second

// isElecting reports whether a majority is running without a leader.
func (v view) isElecting() bool {
	return v.GetLeader() == "" &&
		slices.ContainsFunc(v.GetNodes(), func(n *pb.NodeStatus) bool { return n.GetReachable() && !n.GetSelf() })
}

// outageAdvice is for a cluster without a serving primary: which nodes can take over, and what
// remains if those are lost.
func (v view) outageAdvice() (out []string) {
	const noLeader = "a majority is running, but has no leader yet. If this persists: sudo shimctl doctor"
	switch {
	case v.GetPrimary() == "" && v.isElecting():
		return []string{noLeader}
	case v.GetPrimary() == "" && v.GetLeader() != "":
		return nil // the first database is being created, or the record is on its way
	case v.GetPrimary() == "":
		return []string{"start kineshim on the node where kineshim init was run, and on at least one other member"}
	case v.GetLeader() != "":
	case v.isElecting():
		out = append(out, noLeader)
	default:
		out = append(out, "two of the three nodes must be running and able to reach each other; "+
			"even a forced promotion needs that",
			"only if both others are permanently lost: shimctl serve --alone (first shows what would be lost)")
	}
	if advice := v.pendingSnapshotAdvice(); advice != nil {
		return append(out, advice...)
	}
	inSync := v.GetInSync()
	if len(inSync) == 1 {
		out = append(out, v.unstartableAdvice(inSync[0])...)
	}
	if len(inSync) == 0 || slices.ContainsFunc(inSync, func(name string) bool { return v.Member(name).GetReachable() }) {
		return out // a failover or a start will follow
	}
	out = append(out,
		fmt.Sprintf("bring %s back: only this node is guaranteed to have every acknowledged write", inSync[0]))
	for _, n := range v.GetNodes() {
		if n.GetRole() != pb.WitnessRole && n.GetReachable() {
			out = append(out, forceIfLost(inSync[0], n.GetName()))
		}
	}
	return out
}

// unstartableAdvice is for a solo primary whose PostgreSQL fails to start. Known damage has its own advice.
func (v view) unstartableAdvice(name string) []string {
	primary, standby := v.Member(name), v.Member(v.OtherData(name))
	if !primary.GetReachable() || !primary.GetState().GetStartFailed() || damageOf(primary) > scope.Applications ||
		!standby.GetReachable() || !standby.GetState().GetDataComplete() {
		return nil
	}
	return []string{
		fmt.Sprintf("fix what keeps PostgreSQL on %s from starting: only this node is guaranteed to have every "+
			"acknowledged write", name),
		"only if that is impossible: " + forceInstead(name, standby.GetName()),
	}
}

// forceIfLost is the remedy that replaces an unreachable primary.
func forceIfLost(primary, standby string) string {
	return fmt.Sprintf("only if %s is permanently lost: shimctl promote %s --force (first shows what would be lost)",
		primary, standby)
}

// forceInstead is the remedy that replaces a running primary with a standby that isn't in sync.
func forceInstead(primary, standby string) string {
	return fmt.Sprintf("stop kineshim on %s, and on %s run shimctl promote %[2]s --force "+
		"(first shows what would be lost)", primary, standby)
}

func (v view) writes() health.Condition {
	primary := v.Member(v.GetPrimary())
	switch trouble := primary.GetState().GetWriteTrouble(); {
	case !v.GetServing():
		return health.Unsure(health.WritesStalled, "", "")
	case trouble == "" || !primary.GetReachable():
		return health.Pass(health.WritesStalled, "")
	default:
		return health.Fail(health.WritesStalled, "", "WRITES ARE STALLED on the primary %s.", primary.GetName()).
			Because(fmt.Sprintf("on the primary %s, %s", primary.GetName(), trouble)).
			Do("check the disks of both servers (dmesg, iostat), and " + investigate)
	}
}

func (v view) armed() health.Condition {
	c := health.Failover(v.GetPrimary(), v.OtherData(v.GetPrimary()), v.isArmed())
	if !c.Fails() {
		return c
	}
	if v.OnlyAddressesDisarm() {
		c.Summary = fmt.Sprintf("%s is the primary. Automatic failover is NOT ARMED: if %[1]s fails, %s takes over, "+
			"but some clients can't reach it.", v.GetPrimary(), v.OtherData(v.GetPrimary()))
	}
	if v.GetPrimary() == "" {
		c.Summary = "The other node is the primary. Failover readiness is unknown: " +
			"this node has not reached a quorum since it started."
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
		return health.Pass(health.FailoverPaused, "")
	}
	return health.Fail(health.FailoverPaused, "", "Automatic failover is paused.").
		Do("after the maintenance: shimctl resume")
}
