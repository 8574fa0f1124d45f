package monitoring

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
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
var partDescriptions = []struct {
	name string
	// effect is what no longer works without the part, and codes are the checks that it runs.
	effect string
	codes  []health.Code
}{
	{"alarms", "sends no alarms or heartbeats, and no other member sends those about its disk, " +
		"data and certificates", nil},
	{"backup", "makes and verifies no backups. While it is the primary, the other server " +
		"only uploads the datastore's changes, and no snapshots or dumps of databases", healthcode.BackupCodes()},
	{"workloads", "doesn't watch or move pods, use power switches, or drain itself before a shutdown",
		healthcode.WorkloadsCodes()},
	{"package-check", "doesn't notice missing packages, or that PostgreSQL needs a restart",
		[]health.Code{healthcode.PackageMissing, healthcode.RestartNeeded, healthcode.ExtensionOutdated}},
	{"firewall-check", "doesn't compare the servers' open ports", []health.Code{healthcode.PortBlocked}},
	{"route-check", "doesn't check its routes to the other members",
		[]health.Code{healthcode.RouteThroughMember, healthcode.RouteThroughTunnel}},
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

// condition keeps failing during a retry, so that each retry doesn't resolve the alarm and send it again.
func (p *Parts) condition(self, dataDir string) health.Condition {
	c := health.Fail(healthcode.PartLeftOut, self, nil).Say("A part of kineshim on %s has crashed repeatedly.", self).
		Do("on " + self + ", run sudo shimctl report, and attach the archive to a bug report")

	for _, d := range partDescriptions {
		part := p.set.Part(d.name)
		state := part.State()
		if state != optional.Running && part.IsSuspect() {
			c.Summary = fmt.Sprintf("kineshim on %s has crashed repeatedly, perhaps because of an optional part.", self)
		}
		if state != optional.LeftOut {
			c = c.Add(healthcode.Runs, d.name)
		}

		switch state {
		case optional.LeftOut:
			history := filepath.Join(dataDir, optional.Dir, optional.HistoryFile)
			c = c.Because(fmt.Sprintf("%s runs without the part %q %s, so it %s", self, d.name, part.Until(), d.effect)).
				Do(fmt.Sprintf("undo the change that has triggered it, if any. The standby retries a part before the "+
					"primary does. To retry at once, on %s: sudo rm %s && sudo systemctl restart kineshim", self, history))
			c = c.Add(healthcode.Suspends, d.codes...)
		case optional.Retrying:
			c = c.Because(fmt.Sprintf("%s is retrying the part %q; this warning ends once that has run for %d minutes",
				self, d.name, optional.StableAfter/time.Minute))
		}
	}
	return c.PassIfEmpty()
}

// partsCondition adds a switchover if this primary keeps the standby from making full backups.
func (n *Node) partsCondition() health.Condition {
	c := n.Parts.condition(n.Config.Name, n.Config.DataDir)

	lacksBackups := n.Parts.Backup.State() == optional.LeftOut && n.Current().Backup.To != ""
	if lacksBackups && n.Agent.Gate.Admits() {
		c = c.Do(fmt.Sprintf(`for snapshots and dumps, if %s runs the part "backup": sudo shimctl promote %[1]s`,
			n.Config.Other()))
	}
	return c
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
