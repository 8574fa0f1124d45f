package monitoring

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/process/optional"
	pb "kineshim/proto"
)

// Parts are a data node's optional parts.
type Parts struct {
	Alarms, Workloads, Backup, PackageCheck, FirewallCheck, RouteCheck *optional.Part

	all []describedPart
}

type describedPart struct {
	*optional.Part
	// effect is what no longer works without the part, and codes are the checks that it runs.
	effect string
	codes  []health.Code
}

// NewParts names the parts. The names are stored.
func NewParts(set *optional.Set) *Parts {
	p := &Parts{}
	add := func(name, effect string, codes ...health.Code) *optional.Part {
		part := set.Part(name)
		p.all = append(p.all, describedPart{part, effect, codes})
		return part
	}

	p.Alarms = add("alarms", "sends no alarms or heartbeats, and no other member sends those about its disk, "+
		"data and certificates")
	p.Workloads = add("workloads", "doesn't watch or move pods, use power switches, or drain itself before a shutdown",
		health.WorkloadsCodes()...)
	p.Backup = add("backup", "makes and verifies no backups. While it is the primary, the other server "+
		"only uploads the datastore's changes, and no snapshots or dumps of databases", health.BackupCodes()...)
	p.PackageCheck = add("package-check", "doesn't notice missing packages, or that PostgreSQL needs a restart",
		health.PackageMissing, health.RestartNeeded, health.ExtensionOutdated)
	p.FirewallCheck = add("firewall-check", "doesn't compare the servers' open ports", health.PortBlocked)
	p.RouteCheck = add("route-check", "doesn't check its routes to the other members",
		health.RouteThroughMember, health.RouteThroughTunnel)
	return p
}

// condition keeps failing during a retry, so that each retry doesn't resolve the alarm and send it again.
func (p *Parts) condition(self, dataDir string) health.Condition {
	c := health.Fail(health.PartLeftOut, self, "A part of kineshim on %s has crashed repeatedly.", self).
		Do("on " + self + ", run sudo shimctl report, and attach the archive to a bug report")

	for _, part := range p.all {
		switch part.State() {
		case optional.LeftOut:
			history := filepath.Join(dataDir, optional.Dir, optional.HistoryFile)
			c = c.Because(fmt.Sprintf("%s runs without the part %q until %s, so it %s",
				self, part.Name(), part.RetryAt().Format("2006-01-02 15:04 MST"), part.effect)).
				Do(fmt.Sprintf("undo the change that has triggered it, if any. To retry at once, on %s: "+
					"sudo rm %s && sudo systemctl restart kineshim", self, history))
			c.Suspends = append(c.Suspends, part.codes...)
		case optional.Retrying:
			c = c.Because(fmt.Sprintf("%s is retrying the part %q; this warning ends once that has run for %d minutes",
				self, part.Name(), optional.StableAfter/time.Minute))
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

func (n *Node) applications() (all health.Applications) {
	if n.Parts.Workloads.Do(func() { all = n.Workloads.Applications() }) {
		return all
	}
	return unwatchedApplications(n.Current())
}

// unwatchedApplications has the power switches, which the other server may still use during a reboot.
func unwatchedApplications(cfg config.Node) health.Applications {
	return health.Applications{
		Watched: true, Unknown: cfg.Name + " runs without the part that watches them",
		PowerSwitches: slices.Sorted(maps.Keys(cfg.Workloads.Fence)),
	}
}
