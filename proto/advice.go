package proto

import (
	"fmt"
	"slices"
	"strings"
)

// WitnessRole is NodeStatus.Role of the witness.
const WitnessRole = "witness"

// Reasons returns why the cluster isn't armed, or doesn't serve, as the nodes report it; nil if it
// is armed and serves.
func (st *StatusResponse) Reasons() []string {
	if st.GetServing() && st.GetArmed() {
		return nil
	}
	out := slices.Clone(st.GetNotArmed())
	if len(out) == 0 && st.GetPaused() {
		out = append(out, "automatic failover is paused")
	}
	if !st.GetServing() {
		if p := st.Member(st.GetPrimary()); p.GetReachable() && p.GetState().GetGateReason() != "" {
			closed := fmt.Sprintf("%s is not serving clients: %s", p.GetName(), p.GetState().GetGateReason())
			if !slices.ContainsFunc(out, func(why string) bool { return strings.Contains(why, closed) }) {
				out = append(out, closed)
			}
		}
	}
	return out
}

// Advice returns what an operator can do about a cluster that isn't armed, or doesn't serve; nil if
// it is armed and serves. It relies on the reported states only, and promises nothing that the nodes
// themselves must decide.
func (st *StatusResponse) Advice() []string {
	if st.GetServing() && st.GetArmed() {
		return nil
	}
	// What a node knows about the others is out of date once it is excluded.
	if self := st.Member(st.GetNode()); self.GetState().GetVoid() != "" {
		return []string{nodeAdvice(self)}
	} else if st.isDisowned() {
		return []string{"to make this machine a member again, on the other server: shimctl node replace " + st.GetNode()}
	}
	out := st.DamageAdvice()
	if st.GetPaused() {
		out = append(out, "after the maintenance: shimctl resume")
	}
	for _, n := range st.GetNodes() {
		if n.IsOutdated(st) {
			out = append(out, fmt.Sprintf("install the other members' version on %s and restart it, "+
				"so that it can rejoin (shimctl upgrade-check)", n.GetName()))
		} else if a := nodeAdvice(n); a != "" {
			out = append(out, a)
		}
	}
	if !st.GetServing() {
		out = append(out, outageAdvice(st)...)
	}
	const investigate = "run shimctl doctor on both data nodes, and read kineshim's log there (journalctl -u kineshim)"
	switch {
	case len(out) > 0:
		return out
	case slices.ContainsFunc(st.GetNotArmed(), lasts):
		return []string{investigate}
	}
	return []string{"wait a few seconds. If nothing changes: " + investigate}
}

// lasts reports whether a reason is a fault that waiting won't fix. It relies on the wording in
// decide.NotArmed, where such reasons name what to check.
func lasts(reason string) bool {
	return strings.Contains(reason, "shimctl doctor") || strings.Contains(reason, ": check its ")
}

// These are in the health of a member that the others keep out. Package raftwitness writes them.
const (
	NotJoined = "it has not joined yet"
	EnrolAnew = "it must be enrolled anew: " // released
	// ProbablyReplaced is about the reporting node itself.
	ProbablyReplaced = "this node has probably been replaced"
)

// nodeAdvice returns advice about one node; "" if nothing needs to be done.
func nodeAdvice(n *NodeStatus) string {
	if !n.GetReachable() && !n.GetSelf() {
		program, replace := "kineshim", "shimctl node replace"
		command := replace + " " + n.GetName()
		if n.GetRole() == WitnessRole {
			program, replace = "raftwitness", "shimctl witness replace"
			command = replace
		}
		if strings.Contains(n.GetHealth(), NotJoined) {
			return fmt.Sprintf("join %s: on its machine, run the command that %s printed (%s join)",
				n.GetName(), replace, program)
		}
		if _, remedy, ok := strings.Cut(n.GetHealth(), EnrolAnew); ok {
			return fmt.Sprintf("re-enroll %s: %s", n.GetName(), remedy)
		}
		return fmt.Sprintf("check %s: is the machine up, is %s running there (systemctl status %s), "+
			"and does the network between the nodes work? If its log reports damaged state: %s",
			n.GetName(), program, program, command)
	}
	s := n.GetState()
	if s.GetVoid() != "" {
		return fmt.Sprintf("replace %s, on the other server: shimctl node replace %s. If no other data node is left: "+
			"on %s, shimctl serve --alone --force",
			n.GetName(), n.GetName(), n.GetName())
	}
	if a := diskAdvice(n); a != "" {
		return a
	}
	if len(s.GetTakeoverProblems()) > 0 && n.GetInSync() {
		return fmt.Sprintf("if this persists, fix the cause above; shimctl doctor on %s helps to find it", n.GetName())
	}
	switch s.GetRole() {
	case "absent", "stopped":
		if s.GetRoleReason() != "" {
			return fmt.Sprintf("read kineshim's log on %s (journalctl -u kineshim): "+
				"it retries automatically and logs each failure", n.GetName())
		}
	case "broken":
		return fmt.Sprintf("wait: %s re-clones its data from the primary automatically. "+
			"If that fails, its log says why (journalctl -u kineshim)", n.GetName())
	case "cloning", "rewinding":
		return fmt.Sprintf("wait: %s is %s and will be paired again automatically", n.GetName(), s.GetRole())
	case "starting", "promoting", "stopping":
		return fmt.Sprintf("wait: PostgreSQL on %s is %s", n.GetName(), s.GetRole())
	}
	return ""
}

// diskAdvice returns advice about a node's disk; "" if it is healthy. It comes before other advice,
// because the node can't continue without its disk.
func diskAdvice(n *NodeStatus) string {
	switch s := n.GetState(); {
	case s.GetDiskFailing():
		return fmt.Sprintf("check the disk of %s with dmesg: is it read-only, failing, or an unreachable network disk?",
			n.GetName())
	case s.GetDiskLow():
		return fmt.Sprintf("free space on the disk of %s: df and df -i there show whether it is low on bytes or inodes",
			n.GetName())
	}
	return ""
}

// outageAdvice is for a cluster without a serving primary: which nodes can take over, and what
// remains if those are lost.
func outageAdvice(st *StatusResponse) []string {
	othersRun := slices.ContainsFunc(st.GetNodes(), func(n *NodeStatus) bool { return n.GetReachable() && !n.GetSelf() })
	const noLeader = "a majority is running, but has no leader. If this persists, check the disks of all members " +
		"(dmesg, iostat), because an election must write to them, and run shimctl doctor"
	switch {
	case st.GetPrimary() == "" && othersRun:
		return []string{noLeader}
	case st.GetPrimary() == "":
		return []string{"start kineshim on the node where kineshim init was run, and on at least one other member"}
	}
	var up, down []string
	for _, name := range st.GetInSync() {
		if st.Member(name).GetReachable() {
			up = append(up, name)
		} else {
			down = append(down, name)
		}
	}
	var out []string
	switch {
	case st.GetLeader() != "":
	case othersRun:
		out = append(out, noLeader)
	default:
		out = append(out, "two of the three nodes must be running and able to reach each other; "+
			"even a forced promotion needs that",
			"only if both others are permanently lost: shimctl serve --alone (first shows what would be lost)")
	}
	if len(up) > 0 || len(down) == 0 {
		return out // a failover or a start will follow
	}
	out = append(out, fmt.Sprintf("bring %s back: only this node is guaranteed to have every acknowledged write", down[0]))
	for _, n := range st.GetNodes() {
		if n.GetRole() != WitnessRole && n.GetReachable() {
			out = append(out, fmt.Sprintf("only if %s is permanently lost: shimctl promote %s --force "+
				"(first shows what would be lost)", down[0], n.GetName()))
		}
	}
	return out
}

// Member returns the named member's status; nil if there is none.
func (st *StatusResponse) Member(name string) *NodeStatus {
	i := slices.IndexFunc(st.GetNodes(), func(n *NodeStatus) bool { return n.GetName() == name })
	if i < 0 {
		return nil
	}
	return st.GetNodes()[i]
}

// Lacks reports whether the node, a standby, has found that the precondition of a takeover fails.
func (s *NodeState) Lacks(need string) bool {
	return slices.ContainsFunc(s.GetTakeoverProblems(), func(p *TakeoverProblem) bool { return p.GetNeed() == need })
}
