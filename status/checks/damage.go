package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/damage/scope"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
)

const (
	// repairShownFor is how long the status mentions a repair: long enough for a weekly check.
	repairShownFor = 7 * 24 * time.Hour
	// slowCheck is how long a repair may wait for a recheck or a scrub before the status names it.
	slowCheck = 10 * time.Minute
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
		return health.Pass(healthcode.DataDamaged, name)
	default:
		return health.Unsure(healthcode.DataDamaged, name, nil).Say("%s", "PostgreSQL is "+role+".")
	}
	disk := diskName(i)
	c := health.Fail(healthcode.DataDamaged, name, nil).Say("The data on %s is damaged (%s).", name, disk).
		Because(fmt.Sprintf("DATA IS DAMAGED on %s (%s): %s", name, disk, cmp.Or(i.GetDamage(), "see its postgres.log")))
	if primary := v.Member(v.GetPrimary()); primary != nil {
		standby := v.Member(v.OtherData(primary.Name))
		c = c.Do(v.damageRemedies(primary, standby)...)
		if step := slowCheckAdvice(standby, primary); step != "" {
			c = c.IfLasting(slowCheck, step)
		}
	}
	return c.Do(v.checkDisks(n))
}

func (v view) repaired(n *pb.NodeStatus) health.Condition {
	name, i := n.GetName(), n.GetState().GetIntegrity()
	at := time.UnixMilli(max(i.GetRepairedUnixMilli(), i.GetWithdrawnUnixMilli()))
	if v.now.Sub(at) > repairShownFor {
		return health.Pass(healthcode.DataRepaired, name)
	}
	what := fmt.Sprintf("Damaged data on %s was replaced by a copy from %s.", name, v.OtherData(name))
	details := fmt.Sprintf("repaired %s; found: %s", showTime(at), i.Repaired)
	if i.WithdrawnUnixMilli > i.RepairedUnixMilli {
		what = fmt.Sprintf("The data on %s had failed a check, and passes it now.", name)
		details = fmt.Sprintf("withdrawn %s; found: %s", showTime(at), i.Withdrawn)
	}
	c := health.Fail(healthcode.DataRepaired, name, nil).Say("%s The disk needs checking (%s).", what, i.Disk)
	c.At = at
	return c.Because(details).Do(v.checkDisks(n))
}

// checkDisks names the other server's disk too. A page that it has failed to write still has a valid
// checksum, so WAL can carry it here, where it shows as any of several findings.
func (v view) checkDisks(n *pb.NodeStatus) string {
	i := n.GetState().GetIntegrity()
	advice := CheckDisk(n.GetName(), i)

	findings := i.GetFindings()
	mayBePage := func(f *pb.Finding) bool { return damage.Check(f.GetCheck()) != damage.LostWAL }
	onlyLostWAL := len(findings) > 0 && !slices.ContainsFunc(findings, mayBePage)
	other := v.Member(v.OtherData(n.GetName()))
	if other == nil || onlyLostWAL {
		return advice
	}

	return fmt.Sprintf("%s. If it is healthy, check that of %s (%s): replication can spread a stale page",
		advice, other.GetName(), diskName(other.GetState().GetIntegrity()))
}

func diskName(i *pb.Integrity) string { return cmp.Or(i.GetDisk(), "its data directory") }

func (view) setAside(n *pb.NodeStatus) health.Condition {
	name, paths := n.GetName(), n.GetState().GetIntegrity().GetSetAside()
	if len(paths) == 0 {
		return health.Pass(healthcode.DataSetAside, name)
	}
	list := strings.Join(paths, ", ")
	return health.Fail(healthcode.DataSetAside, name, nil).Say(
		"%s has kept %s, which may have the only good copy of an application's data.", name, list).
		Do(fmt.Sprintf("on %s, dump what you need from %s (docs/recover/emergency.md#data-was-set-aside), "+
			"and then delete it", name, list))
}

func (v view) verified(n *pb.NodeStatus) health.Condition {
	name, i := n.GetName(), n.GetState().GetIntegrity()
	cause := fmt.Sprintf("the data on %s is not verified: %s", name, i.GetScrubError())
	switch at := i.GetVerifiedUnixMilli(); {
	case i.GetScrubRemedy() != "":
		return health.Fail(healthcode.DataUnverified, name, nil).Say("Some data on %s can't be verified.", name).
			Because(cause).Do(ScrubRemedy(name, i))
	case at == 0:
		return health.Unsure(healthcode.DataUnverified, name, nil).Say("%s", "The data on "+name+" has not passed its first scrub yet.")
	case v.now.Sub(time.UnixMilli(at)) <= verifyOverdue:
		return health.Pass(healthcode.DataUnverified, name)
	}
	c := health.Fail(healthcode.DataUnverified, name, nil).Say("The data on %s has not been verified for over two days.", name)
	if i.GetScrubError() != "" {
		c = c.Because(cause)
	}
	return c.Do("run sudo shimctl verify")
}

// ScrubRemedy is the advice for a scrub that can't finish without an operator; "" for any other.
func ScrubRemedy(node string, i *pb.Integrity) string {
	if i.GetScrubRemedy() == "" {
		return ""
	}
	return fmt.Sprintf("on %s, %s. Then run sudo shimctl verify", node, i.GetScrubRemedy())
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
		node, diskName(i))
}
