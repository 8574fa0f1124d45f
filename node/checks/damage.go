package checks

import (
	"cmp"
	"fmt"
	"time"

	"kineshim/internal/damage/scope"
	"kineshim/internal/health"
	pb "kineshim/proto"
)

const (
	// repairShownFor is how long the status mentions a repair: long enough for a weekly check.
	repairShownFor = 7 * 24 * time.Hour
	// verifyOverdue is when a copy has missed two daily scrubs.
	verifyOverdue = 48 * time.Hour
)

// damageOf returns the scope of the node's known damage. An unreachable node's report is out of date.
func damageOf(n *pb.NodeStatus) scope.Scope {
	if !n.GetReachable() || !n.GetState().GetDataDamaged() {
		return scope.None
	}
	return scope.Parse(n.GetState().GetIntegrity().GetDamageScope())
}

func (v view) intact(n *pb.NodeStatus) health.Condition {
	name, s := n.GetName(), n.GetState()
	i := s.GetIntegrity()
	switch role := s.GetRole(); {
	case s.GetDataDamaged():
	case role == "primary" || role == "standby":
		return health.Pass(health.DataDamaged, name)
	default:
		return health.Unsure(health.DataDamaged, name, "PostgreSQL is "+role+".")
	}
	disk := cmp.Or(i.GetDisk(), "its data directory")
	c := health.Fail(health.DataDamaged, name, "The data on %s is damaged (%s).", name, disk).
		Because(fmt.Sprintf("DATA IS DAMAGED on %s (%s): %s", name, disk, cmp.Or(i.GetDamage(), "see its postgres.log")))
	if primary := v.Member(v.GetPrimary()); primary != nil {
		c = c.Do(damageRemedies(primary, v.Member(v.OtherData(primary.Name)), v.GetPaused())...)
	}
	return c.Do(CheckDisk(name, i))
}

func (v view) repaired(n *pb.NodeStatus) health.Condition {
	name, i := n.GetName(), n.GetState().GetIntegrity()
	at := time.UnixMilli(i.GetRepairedUnixMilli())
	if v.now.Sub(at) > repairShownFor {
		return health.Pass(health.DataRepaired, name)
	}
	c := health.Fail(health.DataRepaired, name,
		"Damaged data on %s was replaced by a copy from %s. The disk needs checking (%s).", name, v.OtherData(name), i.Disk)
	c.At = at
	return c.Because(fmt.Sprintf("repaired %s; found: %s", showTime(at), i.Repaired)).Do(CheckDisk(name, i))
}

func (v view) verified(n *pb.NodeStatus) health.Condition {
	name, i := n.GetName(), n.GetState().GetIntegrity()
	switch at := i.GetVerifiedUnixMilli(); {
	case at == 0:
		c := health.Unsure(health.DataUnverified, name, "The data on "+name+" has not passed its first scrub yet.")
		c.Unsupported = i == nil
		return c
	case v.now.Sub(time.UnixMilli(at)) <= verifyOverdue:
		return health.Pass(health.DataUnverified, name)
	}
	return health.Fail(health.DataUnverified, name, "The data on %s has not been verified for over two days.", name).
		Do("run sudo shimctl verify")
}

// Verification describes the last scrub that found no damage, and the one in progress; "" from a
// version that has none.
func Verification(i *pb.Integrity) string {
	if i == nil {
		return ""
	}
	text := "not verified yet"
	if i.VerifiedUnixMilli != 0 {
		text = "last verified " + showTime(time.UnixMilli(i.VerifiedUnixMilli))
		if !i.KeysVerified {
			text += ", but " + KeysUnverified
		}
	}
	switch {
	case i.Scrub != nil:
		text += "; a scrub is in progress"
	case i.ScrubError != "":
		text += "; the last scrub could not finish: " + i.ScrubError
	}
	return text
}

// KeysUnverified explains a scrub that had no digest to compare the keys with.
const KeysUnverified = "the keys are unverified (engine: kine, or last written by an older release)"

func showTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

// CheckDisk is the advice for a node that has, or had, damaged data.
func CheckDisk(node string, i *pb.Integrity) string {
	return fmt.Sprintf("check the disk of %s (%s) with dmesg and smartctl, and replace it if it is failing",
		node, cmp.Or(i.GetDisk(), "its data directory"))
}

// damageRemedies returns the ways to get good data again, the best one first.
func damageRemedies(primary, standby *pb.NodeStatus, paused bool) []string {
	p, s := primary.GetName(), standby.GetName()
	switch damage := damageOf(primary); {
	case damage == scope.None && damageOf(standby) == scope.None:
		return nil
	case !primary.GetReachable():
		return []string{fmt.Sprintf("bring %s back, because the copy on %s is damaged. If %[1]s is permanently lost, "+
			"recover from the backup: kineshim init --from", p, s)}
	case damage == scope.None && standby.GetState().GetIntegrity().DamagedAgain():
		return []string{fmt.Sprintf("the new copy on %s is damaged too, and is replaced again. If that keeps happening "+
			"and its disk is fine, the cause is on %s: restore the backup (shimctl backup restore)", s, p)}
	case damage == scope.None:
		return []string{fmt.Sprintf("wait: the damaged data on %s is replaced automatically by a copy from %s", s, p)}
	case relieves(standby, primary) && paused:
		return []string{fmt.Sprintf("%s has a better copy than %s, and takes over after shimctl resume", s, p)}
	case relieves(standby, primary):
		return []string{fmt.Sprintf("wait: %s has a better copy, and takes over automatically to replace the one on %s",
			s, p)}
	case damage == scope.Applications:
		return []string{
			fmt.Sprintf("only applications' databases are damaged on %s. There, restore the database (shimctl backup "+
				"restore --database NAME --no-undo), or REINDEX or drop the damaged object. Then run shimctl verify", p),
			fmt.Sprintf("until shimctl verify finds %s intact, %s is not rewound or re-cloned, even if it needs that", p, s),
		}
	}
	return choicesWithoutGoodCopy(primary, standby)
}

// relieves reports whether the standby is going to take over from a damaged primary. One that
// streams from a serving primary gets in sync by itself.
func relieves(standby, primary *pb.NodeStatus) bool {
	s := standby.GetState()
	return standby.GetReachable() && damageOf(standby) < min(damageOf(primary), scope.Files) &&
		s.GetDataComplete() && !s.GetStartFailed() && !s.GetDiskFailing() &&
		(standby.GetInSync() || s.GetStreaming() && primary.GetState().GetGateOpen())
}

// choicesWithoutGoodCopy is for a damaged primary that no standby relieves.
func choicesWithoutGoodCopy(primary, standby *pb.NodeStatus) (out []string) {
	p, s := primary.GetName(), standby.GetName()
	force := fmt.Sprintf("stop kineshim on %s, and on %s run shimctl promote %[2]s --force "+
		"(first shows what would be lost)", p, s)
	backup := "or use the backup"
	switch {
	case damageOf(standby) > scope.Applications:
		backup = "both copies are damaged, so use the backup"
	case !standby.GetReachable():
		out = append(out, fmt.Sprintf("bring %s back: its copy may be intact. If it isn't in sync then, %s", s, force))
	case standby.GetState().GetDataComplete():
		out = append(out, fmt.Sprintf("to use the copy on %s, which can't take over by itself: %s", s, force))
	default:
		backup = s + " has no complete copy, so use the backup"
	}
	switch {
	case primary.GetState().GetGateOpen():
		return append(out, fmt.Sprintf("%s: stop k3s, and on %s run shimctl backup restore, which clears the damage. "+
			"Don't restart kineshim there first: it may not serve again", backup, p))
	case damageOf(primary) != scope.Keys:
		return append(out, backup+": kineshim init --from creates a new cluster from it")
	}
	return append(out,
		backup+": kineshim init --from creates a new cluster from it. To keep this cluster, stop k3s, "+
			"accept the loss as below, and run shimctl backup restore",
		fmt.Sprintf("last resort, on %s: shimctl serve --accept-loss serves the keys that are still readable "+
			"(first shows what would be lost)", p))
}
