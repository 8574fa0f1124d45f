package checks

import (
	"slices"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/damage/scope"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timespan"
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
	switch {
	case s.GetDataDamaged():
		return health.Fail(healthcode.DataDamaged, name,
			observed.DamagedData{Finding: s.GetIntegrity().GetDamage(), Disks: v.suspectDisks(n), Repair: v.repair()})
	case s.GetRole() == "primary" || s.GetRole() == "standby":
		return health.Pass(healthcode.DataDamaged, name)
	}
	return health.Unsure(healthcode.DataDamaged, name, observed.UncheckedData{Role: s.GetRole()})
}

func (v view) repaired(n *pb.NodeStatus) health.Condition {
	name, i := n.GetName(), n.GetState().GetIntegrity()
	at := time.UnixMilli(max(i.GetRepairedUnixMilli(), i.GetWithdrawnUnixMilli()))
	if v.now.Sub(at) > repairShownFor {
		return health.Pass(healthcode.DataRepaired, name)
	}

	found := observed.RepairedData{Finding: i.Repaired, OtherServer: v.OtherData(name), Disks: v.suspectDisks(n)}
	if i.WithdrawnUnixMilli > i.RepairedUnixMilli {
		found.Finding, found.Withdrawn = i.Withdrawn, true
	}
	c := health.Fail(healthcode.DataRepaired, name, found)
	c.At = at
	return c
}

// suspectDisks includes the other server's disk. A page that it has failed to write still has a valid
// checksum, so WAL can carry it here, where it shows as any of several findings.
func (v view) suspectDisks(n *pb.NodeStatus) observed.SuspectDisks {
	i := n.GetState().GetIntegrity()
	disks := observed.SuspectDisks{Own: i.GetDisk()}

	findings := i.GetFindings()
	mayBePage := func(f *pb.Finding) bool { return damage.Check(f.GetCheck()) != damage.LostWAL }
	if len(findings) == 0 || slices.ContainsFunc(findings, mayBePage) {
		other := v.Member(v.OtherData(n.GetName()))
		disks.OtherServer, disks.Other = other.GetName(), other.GetState().GetIntegrity().GetDisk()
	}
	return disks
}

func (view) setAside(n *pb.NodeStatus) health.Condition {
	paths := n.GetState().GetIntegrity().GetSetAside()
	return health.FailIf(len(paths) > 0, healthcode.DataSetAside, n.GetName(), observed.DataSetAside{Paths: paths})
}

func (v view) verified(n *pb.NodeStatus) health.Condition {
	name, i := n.GetName(), n.GetState().GetIntegrity()
	found := observed.UnverifiedData{ScrubErr: i.GetScrubError(), ScrubRemedy: i.GetScrubRemedy()}
	needsOperator := found.ScrubRemedy != ""
	if i.GetVerifiedUnixMilli() == 0 && !needsOperator {
		return health.Unsure(healthcode.DataUnverified, name, found)
	}

	isOverdue := v.now.Sub(time.UnixMilli(i.GetVerifiedUnixMilli())) > verifyOverdue
	return health.FailIf(needsOperator || isOverdue, healthcode.DataUnverified, name, found)
}

// Verification describes the last scrub that found no damage, and the one in progress; "" from a
// version that has none.
func Verification(i *pb.Integrity) string {
	if i == nil {
		return ""
	}
	text := "not verified yet"
	if i.VerifiedUnixMilli != 0 {
		text = "last verified " + timespan.Minute(time.UnixMilli(i.VerifiedUnixMilli))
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
