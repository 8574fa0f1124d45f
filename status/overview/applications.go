package overview

import (
	"slices"
	"strings"

	"kineshim/internal/health"
)

func (v view) hasApplication(state health.ApplicationState) bool {
	return slices.ContainsFunc(v.Applications.Rows, func(a health.Application) bool { return a.State == state })
}

func (v view) running() Cell {
	a := v.Applications
	switch {
	case v.hasApplication(health.AppDown):
		return Cell{Bad, a.Summary()}
	case v.Worst() == health.ApplicationsDown:
		return Cell{Bad, "some are down"}
	case v.SiteUnreachable():
		return unknown
	case !v.works():
		return Cell{Unknown, "unknown without the datastore"}
	case v.Witness != "":
		return Cell{Unused, "listed on the servers"}
	case !a.Watched:
		return Cell{Unused, "not watched: sudo shimctl workloads enable"}
	case a.Unknown != "" || v.hasApplication(health.AppUnknown):
		return Cell{Unknown, a.Summary()}
	case v.lacksCarrier(v.Primary):
		return Cell{Warn, a.Summary() + ", but the virtual address is down"}
	case len(a.Problems()) > 0:
		return Cell{Warn, a.Summary()}
	}
	return Cell{Good, a.Summary()}
}

func (v view) application(a health.Application) Application {
	row := Application{Name: a.Name, Health: Cell{Warn, string(a.State)}, On: a.On, IfLost: unused}
	switch {
	case a.State == health.AppDown:
		row.Health.State = Bad
	case a.State == health.AppUnknown || !v.works():
		row.Health = unknown
	case a.State == health.AppUp:
		row.Health.State = Good
		row.IfLost = v.prospect(a)
	}
	for _, volume := range a.Volumes {
		backup := Cell{Good, volume.Backup(v.Now)}
		switch {
		case volume.BackupUnknown:
			backup.State = Unknown
		case volume.LacksBackup():
			backup.State = Unused
		case slices.ContainsFunc(v.Problems(), isVolumeCheck):
			backup.State = Warn
		}
		row.Volumes = append(row.Volumes, Volume{Name: volume.Name, Where: strings.Join(volume.On, ", "), Backup: backup})
	}
	return row
}

func isVolumeCheck(c health.Condition) bool { return c.Code.Check().Unit == health.VolumesUnit }

// prospect is never better than the outcome for the application's servers.
func (v view) prospect(a health.Application) Cell {
	c := Cell{Good, a.IfFails}
	automatic := []string{health.StaysUp, health.Moves, health.MovesAfterCut, health.Recovers}
	if len(a.Needs) > 0 || !slices.Contains(automatic, a.IfFails) {
		c.State = Warn
	}
	for _, server := range v.servers() {
		switch survivor := v.otherServer(server); {
		case !slices.Contains(a.On, server):
		case v.datastoreWithout(server).State == Bad || v.cannotRunPods(survivor):
			return Cell{Bad, "goes down with " + server}
		case v.isUnprepared(survivor):
			c.State = Warn
		}
	}
	return c
}
