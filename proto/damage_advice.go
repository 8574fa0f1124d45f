package proto

import (
	"cmp"
	"fmt"
	"time"

	"kineshim/internal/damage/scope"
)

// repairShownFor is how long the status mentions a repair: long enough for a weekly check.
const repairShownFor = 7 * 24 * time.Hour

// damage returns the scope of the node's known damage. An unreachable node's report is out of date.
func (n *NodeStatus) damage() scope.Scope {
	if !n.GetReachable() || !n.GetState().GetDataDamaged() {
		return scope.None
	}
	return scope.Parse(n.GetState().GetIntegrity().GetDamageScope())
}

// DamageWarning says what is damaged on the node, and on which disk; "" if nothing is known to be.
func (n *NodeStatus) DamageWarning() string {
	if n.damage() == scope.None {
		return ""
	}
	i := n.GetState().GetIntegrity()
	if i == nil { // an older version
		return fmt.Sprintf("DATA IS DAMAGED on %s: see its postgres.log", n.GetName())
	}
	return fmt.Sprintf("DATA IS DAMAGED on %s (%s): %s", n.GetName(), i.GetDisk(), i.GetDamage())
}

// Verification describes the last scrub that found no damage, and the one in progress; "" from a
// version that has none.
func (i *Integrity) Verification() string {
	if i == nil {
		return ""
	}
	text := "not verified yet"
	if i.VerifiedUnixMilli != 0 {
		text = "last verified " + showTime(i.VerifiedUnixMilli)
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

// RecentRepair describes a repair within the last week; "" if there was none.
func (i *Integrity) RecentRepair(now time.Time) string {
	at := i.GetRepairedUnixMilli()
	if at == 0 || now.Sub(time.UnixMilli(at)) > repairShownFor {
		return ""
	}
	return fmt.Sprintf("repaired %s; check the disk (%s). Found: %s", showTime(at), i.Disk, i.Repaired)
}

// DamagedAgain reports, for a damaged copy, whether no scrub has passed since the last repair.
func (i *Integrity) DamagedAgain() bool { return i.GetRepairedUnixMilli() > i.GetVerifiedUnixMilli() }

func showTime(unixMilli int64) string {
	return time.UnixMilli(unixMilli).UTC().Format("2006-01-02 15:04 MST")
}

// CheckDisk is the advice for a node that has, or had, damaged data.
func (i *Integrity) CheckDisk(node string) string {
	return fmt.Sprintf("check the disk of %s (%s) with dmesg and smartctl, and replace it if it is failing",
		node, cmp.Or(i.GetDisk(), "its data directory"))
}

// DamageAdvice returns what happens about damaged data, and what an operator can do; nil if no
// reachable node has any. It has at most four entries, which is what an alarm can hold.
func (st *StatusResponse) DamageAdvice() []string {
	var out []string
	if primary := st.Member(st.GetPrimary()); primary != nil {
		out = damageRemedies(primary, st.Member(st.OtherData(primary.Name)), st.GetPaused())
	}
	for _, n := range st.GetNodes() {
		if n.damage() != scope.None {
			out = append(out, n.GetState().GetIntegrity().CheckDisk(n.GetName()))
		}
	}
	return out
}

// damageRemedies returns the ways to get good data again, the best one first.
func damageRemedies(primary, standby *NodeStatus, paused bool) []string {
	p, s := primary.GetName(), standby.GetName()
	switch damage := primary.damage(); {
	case damage == scope.None && standby.damage() == scope.None:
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
func relieves(standby, primary *NodeStatus) bool {
	s := standby.GetState()
	return standby.GetReachable() && standby.damage() < min(primary.damage(), scope.Files) &&
		s.GetDataComplete() && !s.GetStartFailed() && !s.GetDiskFailing() &&
		(standby.GetInSync() || s.GetStreaming() && primary.GetState().GetGateOpen())
}

// choicesWithoutGoodCopy is for a damaged primary that no standby relieves.
func choicesWithoutGoodCopy(primary, standby *NodeStatus) (out []string) {
	p, s := primary.GetName(), standby.GetName()
	force := fmt.Sprintf("stop kineshim on %s, and on %s run shimctl promote %[2]s --force "+
		"(first shows what would be lost)", p, s)
	backup := "or use the backup"
	switch {
	case standby.damage() > scope.Applications:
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
	case primary.damage() != scope.Keys:
		return append(out, backup+": kineshim init --from creates a new cluster from it")
	}
	return append(out,
		backup+": kineshim init --from creates a new cluster from it. To keep this cluster, stop k3s, "+
			"accept the loss as below, and run shimctl backup restore",
		fmt.Sprintf("last resort, on %s: shimctl serve --accept-loss serves the keys that are still readable "+
			"(first shows what would be lost)", p))
}
