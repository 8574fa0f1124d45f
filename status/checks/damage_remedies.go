package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/damage"
	"kineshim/internal/damage/damagepb"
	"kineshim/internal/damage/scope"
	"kineshim/internal/process/service"
	pb "kineshim/proto"
	"kineshim/status/words"
)

// damageRemedies returns the ways to get good data again. Those that lose writes come last. An alarm
// holds three of them.
func (v view) damageRemedies(primary, standby *pb.NodeStatus) []string {
	worst := damageOf(primary)
	switch {
	case worst == scope.None && damageOf(standby) == scope.None:
		return nil
	case !primary.GetReachable():
		return v.onlyCopyDamaged(primary, standby)
	case worst <= scope.Applications && damageOf(standby) > worst:
		return standbyRepair(primary, standby)
	case relieves(standby, primary):
		return []string{v.handOver(primary, standby)}
	}
	steps := losslessSteps(primary, standby)
	switch worst {
	case scope.Templates:
		return append(steps, fmt.Sprintf("only a template database is damaged on %s: create it again "+
			"(docs/recover/emergency.md#a-template-is-damaged)", primary.GetName()))
	case scope.Applications:
		return append(steps, applicationRepair(primary, standby)...)
	}
	return append(steps, v.choicesWithoutGoodCopy(primary, standby)...)
}

// onlyCopyDamaged is for a damaged standby whose primary is unreachable.
func (v view) onlyCopyDamaged(primary, standby *pb.NodeStatus) []string {
	p, s := primary.GetName(), standby.GetName()
	steps := []string{fmt.Sprintf("bring %s back, because the copy on %s is damaged", p, s)}
	if canBeWithdrawn(standby) {
		steps = append(steps, checkAgain(s))
	}

	canBePromoted := damageOf(standby) <= scope.Applications
	if canBePromoted || v.GetOtherMayServe() {
		return steps
	}
	return append(steps, words.LastResort(v.lastResort()))
}

// hasOnlyCorruptWAL reports whether a forced promotion makes the standby serve. A node that has lost
// WAL as the primary has the same finding, but it isn't in sync once it is the standby.
func hasOnlyCorruptWAL(standby *pb.NodeStatus) bool {
	return standby.GetInSync() && !slices.ContainsFunc(damagepb.Verdict(standby.GetState()), func(f damage.Finding) bool {
		return f.Scope > scope.Applications && f.Check != damage.LostWAL
	})
}

// standbyRepair is for a standby that the primary's copy can replace.
func standbyRepair(primary, standby *pb.NodeStatus) []string {
	p, s := primary.GetName(), standby.GetName()
	source, target := primary.GetState().GetIntegrity(), standby.GetState().GetIntegrity()
	switch {
	case target.GetRepairObstacle() == pb.RepairGaveUp:
		return afterDamagedClones(primary, standby)
	case target.GetRepairObstacle() == pb.RepairNoSpace:
		return []string{fmt.Sprintf("free some space on %s, and its damaged data is replaced automatically (%s)",
			s, target.GetRepairError())}
	case target.GetRepairObstacle() == pb.RepairCloneFailed:
		return afterFailure(s+" could not copy the data from "+p, target)
	case source.GetRepairObstacle() == pb.RepairReindexFailed:
		return afterFailure(p+" must first rebuild the indexes of what is damaged on "+s, source)
	case source.GetRepairObstacle() == pb.RepairUnverified:
		return afterFailure(p+" must pass a scrub before its data replaces the copy on "+s, source)
	case rejoinFailure(standby) != "":
		return []string{words.FixRejoin(s, rejoinFailure(standby))}
	}
	return []string{fmt.Sprintf("wait: the damaged data on %s is replaced automatically by a copy from %s", s, p)}
}

// slowCheckAdvice names the first of the nodes whose check delays a repair; "" if none does.
func slowCheckAdvice(nodes ...*pb.NodeStatus) string {
	for _, n := range nodes {
		if n.GetReachable() && n.GetState().GetIntegrity().GetRepairObstacle() == pb.RepairChecking {
			return fmt.Sprintf("the repair still waits for a check of the data on %s: sudo shimctl verify shows its "+
				"progress or its error. If it makes no progress, the disk there is hung (dmesg)", n.GetName())
		}
	}
	return ""
}

func afterFailure(what string, i *pb.Integrity) []string {
	return []string{fmt.Sprintf("%s: %s. Fix that, and run sudo shimctl verify to retry at once",
		what, i.GetRepairError())}
}

func afterDamagedClones(primary, standby *pb.NodeStatus) []string {
	p, s := primary.GetName(), standby.GetName()
	otherwise := "use the backup. " + newCluster
	switch {
	case damageOf(standby) == scope.Templates:
		otherwise = "create the template again (docs/recover/emergency.md#a-template-is-damaged)"
	case damageOf(standby) == scope.Applications:
		otherwise = restoreDatabases(standby)
	case isConfinedToTable(standby):
		otherwise = restoreKeys(p)
	}
	return []string{
		fmt.Sprintf("two new copies on %s were damaged too, so cloning has stopped. Fix or replace its disk, and run "+
			"sudo shimctl verify, which allows another attempt", s),
		fmt.Sprintf("if that disk is fine, the cause is on %s: %s", p, otherwise),
	}
}

// relieves reports whether the standby is going to take over from a damaged primary. One that
// streams from a serving primary gets in sync by itself.
func relieves(standby, primary *pb.NodeStatus) bool {
	s := standby.GetState()
	return standby.GetReachable() && damageOf(standby) < min(damageOf(primary), scope.Files) &&
		s.GetDataComplete() && !s.GetStartFailed() && !s.GetDiskFailing() &&
		(standby.GetInSync() || s.GetStreaming() && primary.GetState().GetGateOpen())
}

// handOver says what that takeover waits for.
func (v view) handOver(primary, standby *pb.NodeStatus) string {
	p, s := primary.GetName(), standby.GetName()
	witness := v.Member(v.WitnessName())
	switch {
	case witness != nil && !witness.GetReachable() && !standby.GetInSync():
		return fmt.Sprintf("bring the witness back: %s has a better copy, but can't take over without it. "+
			"Don't restart %s meanwhile: it may not serve again", s, p)
	case primary.GetState().GetIntegrity().GetRepairObstacle() == pb.RepairHandoverLimit:
		return fmt.Sprintf("run sudo shimctl promote %s, which has a better copy. %s hands over automatically "+
			"only once a day for damage in applications' databases", s, p)
	case v.GetPaused():
		return fmt.Sprintf("%s has a better copy than %s, and takes over after shimctl resume", s, p)
	}
	return fmt.Sprintf("wait: %s has a better copy, and takes over automatically to replace the one on %s", s, p)
}

// losslessSteps returns at most one step, for a damaged primary that no standby relieves.
func losslessSteps(primary, standby *pb.NodeStatus) []string {
	var parts []string
	if !standby.GetReachable() {
		parts = append(parts, fmt.Sprintf("bring %s back: its copy may be intact", standby.GetName()))
	}
	olderRelease := len(primary.GetState().GetIntegrity().GetFindings()) == 0
	if canBeWithdrawn(primary) {
		parts = append(parts, checkAgain(primary.GetName()))
	} else if !olderRelease && damageOf(primary) != scope.Keys {
		parts = append(parts, fmt.Sprintf("no check can repeat this finding, so once its cause is gone, let a new "+
			"scrub replace it: on %s, sudo shimctl serve --accept-loss", primary.GetName()))
	}
	if len(parts) == 0 {
		return nil
	}
	return []string{strings.Join(parts, "; ")}
}

func checkAgain(node string) string {
	return fmt.Sprintf("if the fault on %s may have passed, as with a loose cable, run sudo shimctl verify, "+
		"which repeats the check", node)
}

func applicationRepair(primary, standby *pb.NodeStatus) []string {
	otherwise := "otherwise drop the damaged table, or " + restoreDatabases(primary)
	// WAL would carry either of those to the good copy.
	if standby.GetReachable() && damagepb.Verdict(standby.GetState()).MayOutdo(damagepb.Verdict(primary.GetState())) {
		otherwise = fmt.Sprintf("a table that is damaged on only one server can be dumped on the other, so do that "+
			"first (docs/recover/emergency.md#the-servers-have-different-damaged-tables); %s", otherwise)
	}
	return []string{
		fmt.Sprintf("only applications' databases are damaged on %s. If the finding names an index, REINDEX it as "+
			"the application's user. Then run sudo shimctl verify", primary.GetName()),
		otherwise,
	}
}

func restoreDatabases(damaged *pb.NodeStatus) string {
	var commands []string
	for _, f := range damagepb.Verdict(damaged.GetState()) {
		name := service.ShellQuote(cmp.Or(f.Database, "NAME"))
		command := "sudo shimctl backup restore --database " + name + " --no-undo"
		if f.Scope == scope.Applications && !slices.Contains(commands, command) {
			commands = append(commands, command)
		}
	}
	return fmt.Sprintf("restore the database's last dump (%s)", strings.Join(commands, "; "))
}

const newCluster = "kineshim init --from creates a new cluster from it"

func restoreKeys(primary string) string {
	return "stop k3s, and on " + primary + " run shimctl backup restore, which replaces the table of keys"
}

// choicesWithoutGoodCopy is for a primary whose own databases are damaged. Each may lose writes.
func (v view) choicesWithoutGoodCopy(primary, standby *pb.NodeStatus) (out []string) {
	p, s := primary.GetName(), standby.GetName()
	force := words.ForceInstead(v.forceInstead(p, s))
	backup := "or use the backup: "
	switch {
	case damageOf(standby) > scope.Applications:
		backup = "both copies are damaged, so use the backup: "
	case !standby.GetReachable():
		out = append(out, fmt.Sprintf("if %s is back and doesn't take over, %s", s, force))
	case standby.GetState().GetDataComplete():
		out = append(out, fmt.Sprintf("to use the copy on %s, which can't take over by itself: %s", s, force))
	default:
		backup = s + " has no complete copy, so use the backup: "
	}
	switch serves := primary.GetState().GetGateOpen(); {
	case serves && isConfinedToTable(primary):
		return append(out, backup+restoreKeys(p)+". Don't restart kineshim there first: it may not serve again")
	case serves || damageOf(primary) != scope.Keys:
		return append(out, backup+newCluster)
	}
	return append(out, fmt.Sprintf("%s%s. Last resort, to keep this cluster: stop k3s, and on %s run shimctl serve "+
		"--accept-loss, which serves the keys that are still readable (first shows what would be lost). "+
		"Then run shimctl backup restore --no-undo --at TIME, with a time before that", backup, newCluster, p))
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
