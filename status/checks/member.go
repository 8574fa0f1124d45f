package checks

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/dialfailure"
	pb "kineshim/proto"
)

func (v view) reachable(n *pb.NodeStatus) health.Condition {
	if n.GetReachable() || n.GetSelf() || v.isArmed() {
		return health.Pass(healthcode.MemberUnreachable, n.GetName())
	}
	if leader := n.GetUnreachableFrom(); leader != "" {
		return cutLink(leader, n.GetName())
	}

	failure := dialfailure.Failure{Kind: dialfailure.Kind(n.GetDialFailure()), Address: n.GetDialAddress()}
	dialed := dialfailure.Member{Name: n.GetName(), Server: n.GetRole() != pb.WitnessRole, Remote: n.GetRemote()}
	if v.GetOtherMayServe() && dialed.Server && !n.GetState().GetLeaving() {
		return cutLink(v.GetNode(), n.GetName()).Because(failure.Evidence())
	}

	c := healthcode.Unreachable(n.GetName(), dialed.Server)
	if n.GetRemote() {
		c.Remedy = slices.Insert(c.Remedy, 0, "check this site's uplink, and that it reaches "+n.GetRemoteAddress())
	}

	switch {
	case !n.GetState().GetLeaving():
		return failure.Explain(c, v.GetNode(), dialed)
	case n.GetHeardMs() >= healthcode.Lookup(c.Code).Grace.Milliseconds():
		c.Summary = n.GetName() + " is unreachable, because it was shut down."
		c.Remedy = []string{
			fmt.Sprintf("switch %s on. If it is running, on %[1]s: systemctl status kineshim", n.GetName()),
		}
	default:
		c.Summary = n.GetName() + " was shut down."
		c.Remedy = []string{
			fmt.Sprintf("if %s is restarting, wait. Otherwise, on %[1]s: systemctl start kineshim", n.GetName()),
		}
	}
	return c
}

// cutLink is for a member that the third one still reaches, and so needs no restart or replacement.
func cutLink(from, to string) health.Condition {
	return health.Fail(healthcode.MemberUnreachable, to, nil).Say("%s is unreachable from %s.", to, from).Do(checkLink(from, to))
}

func checkLink(from, to string) string {
	return fmt.Sprintf("check the network and firewall between %s and %s", from, to)
}

func (v view) included(n *pb.NodeStatus) health.Condition {
	name := n.GetName()
	switch exclusion := healthcode.Exclusion(n.GetExclusion()); {
	case n.GetState().GetVoid() != "" && (n.GetReachable() || n.GetSelf()):
		return health.Fail(healthcode.MemberExcluded, name, nil).Say("%s is no longer a member of the cluster.", name).
			Do(fmt.Sprintf("replace %s, on the other server: shimctl node replace %[1]s. If no other data node is left: "+
				"on %[1]s, shimctl serve --alone --force", name))
	case exclusion == "" || v.isArmed():
		return health.Pass(healthcode.MemberExcluded, name)
	case exclusion == healthcode.NotJoined && n.GetRemote():
		return health.Fail(healthcode.MemberExcluded, name, nil).Say("%s has not joined yet.", name).Do(
			fmt.Sprintf("join %s, on either server: %s", name, witnesspipe.Command(n.GetRemoteAddress(), false)),
			fmt.Sprintf("if that has succeeded, check that raftwitness is running, and that the firewalls admit "+
				"connections to %s", n.GetRemoteAddress()))
	case exclusion == healthcode.NotJoined:
		program, replace := "kineshim", "shimctl node replace"
		if n.GetRole() == pb.WitnessRole {
			program, replace = "raftwitness", "shimctl witness replace"
		}
		return health.Fail(healthcode.MemberExcluded, name, nil).Say("%s has not joined yet.", name).
			Do(fmt.Sprintf("join %s: on its machine, run the command that %s printed (%s join)", name, replace, program))
	}

	c := health.Fail(healthcode.MemberExcluded, name, nil).Say("%s takes no part in the cluster.", name)
	explanation := name + ": " + n.GetHealth()
	if v.lacksMajority() && !v.GetServing() { // it usually advises a replacement, which needs a majority
		return c.Because(explanation)
	}
	return c.Do(explanation)
}

func (v view) postgres(n *pb.NodeStatus) health.Condition {
	name, s := n.GetName(), n.GetState()
	role, p := s.GetRole(), s.GetProgress()
	if failure := rejoinFailure(n); role == "standby" && failure != "" && name != v.GetPrimary() && !v.isArmed() {
		return health.Fail(healthcode.PostgresNotReady, name, nil).Say("PostgreSQL on %s can't rejoin yet.", name).
			Because(name+": "+failure).
			Wait("wait: "+name+" retries automatically", fixRejoin(name, failure), "")
	}
	if role == "primary" || role == "standby" || v.isArmed() {
		return health.Pass(healthcode.PostgresNotReady, name)
	}
	c := health.Fail(healthcode.PostgresNotReady, name, nil).Say("PostgreSQL on %s is %s.", name, role)
	readLog := fmt.Sprintf("read kineshim's log on %s (journalctl -u kineshim)", name)
	wait := fmt.Sprintf("PostgreSQL on %s is %s", name, role)
	switch {
	case s.GetSnapshotPending() && (role == "stopped" || role == "starting"):
		return v.awaitTransaction(c, n)
	case (role == "absent" || role == "stopped") && s.GetRoleReason() != "", role == "starting" && s.GetStartFailed():
		return c.Because(name + ": " + s.GetRoleReason()).Do(readLog + ": it retries automatically and logs each failure")
	case role == "absent":
		wait = name + " gets its data as soon as there is a primary"
	case role == "broken":
		wait = name + " re-clones its data from the primary automatically"
	case role == "cloning" || role == "rewinding":
		wait = fmt.Sprintf("%s is %s and will be paired again automatically", name, role)
	}
	stuck := strings.TrimSuffix(fmt.Sprintf("PostgreSQL on %s is still %s (%s)", name, role, s.GetRoleReason()), " ()") +
		": " + readLog
	if role != "absent" && role != "broken" { // those wait for a primary, not for the disk
		stuck += ", and check its disks and mounts (dmesg)"
	}
	return c.Wait("wait: "+wait, stuck, fmt.Sprint(role, p.GetStep(), p.GetDoneBytes()))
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

func fixRejoin(node, failure string) string {
	return fmt.Sprintf("fix what keeps %s from rejoining, which it retries automatically: %s", node, failure)
}

func (v view) takeover(n *pb.NodeStatus) health.Condition {
	name := n.GetName()
	if len(n.GetState().GetTakeoverProblems()) == 0 || !n.GetInSync() || v.isArmed() {
		return health.Pass(healthcode.TakeoverBlocked, name)
	}
	return health.Fail(healthcode.TakeoverBlocked, name, nil).Say("%s could not take over.", name).
		Do(fmt.Sprintf("if this persists, on %s: sudo shimctl doctor", name))
}

func (view) disk(n *pb.NodeStatus) health.Condition {
	name, s := n.GetName(), n.GetState()
	if !s.GetDiskFailing() && !s.GetDiskLow() && !s.GetDiskFull() {
		return health.Pass(healthcode.DiskTrouble, name)
	}
	return healthcode.Disk(name, !s.GetDiskFailing()).Because(name + ": " + s.GetDiskTrouble())
}

func (view) lostWrites(n *pb.NodeStatus) health.Condition {
	name, saved := n.GetName(), n.GetState().GetLostWrites()
	if saved == "" {
		return health.Pass(healthcode.WritesLost, name)
	}

	var summary string
	detail := fmt.Sprintf("%s has saved %s", name, saved)
	switch n.GetState().GetLostWritesDoubt() {
	case pb.DoubtNone:
		summary, detail = "Writes were lost, and %s has saved them.", "WRITES WERE LOST: "+detail
	case pb.DoubtInFlight:
		summary, detail = "%s has saved writes that were probably never acknowledged.", detail+". "+pb.InFlightExplanation
	default:
		summary, detail = "Writes may have been lost, and %s has saved what it had.", "WRITES MAY HAVE BEEN LOST: "+detail
	}

	return health.Fail(healthcode.WritesLost, name, nil).Say(summary, name).Because(detail).
		Do(fmt.Sprintf("on %s: sudo shimctl lost-writes list, and then recover or discard them", name))
}
