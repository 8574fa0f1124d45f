package monitoring

import (
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/process/optional"
	"kineshim/internal/record"
	"kineshim/internal/version"
	pb "kineshim/proto"
)

// Parts are a data node's optional parts.
type Parts struct {
	Alarms, Workloads, Backup, PackageCheck, FirewallCheck, RouteCheck *optional.Part

	set *optional.Set
}

// partDescriptions are in the order of optional.Open. The names are stored, and sent to the other server.
// status/words says for each name what no longer works without the part.
var partDescriptions = []struct {
	name string
	// codes are the checks that it runs.
	codes []health.Code
}{
	{"alarms", nil},
	{"backup", healthcode.BackupCodes()},
	{"workloads", healthcode.WorkloadsCodes()},
	{"package-check", []health.Code{healthcode.PackageMissing, healthcode.RestartNeeded, healthcode.ExtensionOutdated}},
	{"firewall-check", []health.Code{healthcode.PortBlocked}},
	{"route-check", []health.Code{healthcode.RouteThroughMember, healthcode.RouteThroughTunnel}},
}

func partNames() (names []string) {
	for _, d := range partDescriptions {
		names = append(names, d.name)
	}
	return names
}

// OpenParts decides which parts are left out, and captures this process's crash.
func OpenParts(cfg config.Node, log *slog.Logger) *Parts {
	set := optional.Open(cfg.Name, cfg.DataDir, version.Version, partNames(), log)
	return &Parts{
		Alarms: set.Part("alarms"), Workloads: set.Part("workloads"), Backup: set.Part("backup"),
		PackageCheck: set.Part("package-check"), FirewallCheck: set.Part("firewall-check"),
		RouteCheck: set.Part("route-check"), set: set,
	}
}

// SuperviseParts retries the parts that are left out, until ctx is canceled or all are stable.
func (n *Node) SuperviseParts(ctx context.Context) {
	n.Parts.set.Supervise(ctx, func() optional.Situation {
		rec, _ := n.Voter.Record()
		_, reports, _ := n.Alarms.Health.Others()
		other := n.Config.Other()
		return partsSituation(rec, other, reports[other])
	})
}

// partsSituation returns this server's situation, given the other server's name and report.
func partsSituation(rec *record.Record, other string, report health.Report) optional.Situation {
	switch {
	case rec.Primary == other && report.Serving():
		return optional.Situation{Role: optional.Standby}
	case rec.Primary == other || !rec.Paired():
		return optional.Situation{Role: optional.Solo}
	}

	c := report.Get(healthcode.PartLeftOut, other)
	if c.Status == health.OK {
		c = c.With(healthcode.Runs, partNames())
	}
	return optional.Situation{Role: optional.PairedPrimary, StandbyRuns: c.Get(healthcode.Runs)}
}

// partsCondition keeps failing during a retry, so that each retry doesn't resolve the alarm and send it again.
func (n *Node) partsCondition() health.Condition {
	found := observed.CrashingParts{StableAfter: optional.StableAfter}
	var runs, crashed []string
	var suspends []health.Code
	for _, d := range partDescriptions {
		part := n.Parts.set.Part(d.name)
		state := part.State()
		if state != optional.Running {
			crashed = append(crashed, d.name)
			found.OnlySuspected = found.OnlySuspected || part.IsSuspect()
		}
		if state == optional.Retrying {
			found.Retrying = append(found.Retrying, d.name)
		}

		if state == optional.LeftOut {
			found.LeftOut = append(found.LeftOut, observed.LeftOutPart{Name: d.name, RetryAt: part.RetryAt()})
			suspends = append(suspends, d.codes...)
		} else {
			runs = append(runs, d.name)
		}
	}
	if len(crashed) == 0 {
		return health.Pass(healthcode.PartLeftOut, n.Config.Name)
	}

	found.HistoryFile = filepath.Join(n.Config.DataDir, optional.Dir, optional.HistoryFile)
	lacksBackups := n.Parts.Backup.State() == optional.LeftOut && n.Current().Backup.To != ""
	if lacksBackups && n.Agent.Gate.Admits() {
		found.Standby = n.Config.Other()
	}
	return health.Fail(healthcode.PartLeftOut, n.Config.Name, found).
		With(healthcode.Runs, runs).With(healthcode.Suspends, suspends).With(healthcode.Crashed, crashed)
}

// backupStatus returns nil only if no backup is configured.
func (n *Node) backupStatus() (status *pb.BackupStatus) {
	if n.Parts.Backup.Do(func() { status = n.Backup.Status() }) {
		return status
	}

	to := n.Current().Backup.To
	if to == "" {
		return nil
	}
	return &pb.BackupStatus{Destination: to, Unlisted: true, Error: n.Parts.Backup.Refusal()}
}

func (n *Node) applications() (all appstatus.Applications) {
	if n.Parts.Workloads.Do(func() { all = n.Workloads.Applications() }) {
		return all
	}
	return unwatchedApplications(n.Current())
}

// unwatchedApplications has the power switches, which the other server may still use during a reboot.
func unwatchedApplications(cfg config.Node) appstatus.Applications {
	return appstatus.Applications{
		Watched: true, Unknown: cfg.Name + " runs without the part that watches them",
		PowerSwitches: slices.Sorted(maps.Keys(cfg.Workloads.Fence)),
	}
}
