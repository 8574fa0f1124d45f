package overview

import (
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
)

func (v view) hasApplication(state appstatus.ApplicationState) bool {
	return slices.ContainsFunc(v.Applications.Rows, func(a appstatus.Application) bool { return a.State == state })
}

func (v view) running() Cell {
	a := v.Applications
	switch {
	case v.hasApplication(appstatus.AppDown):
		return Cell{Bad, a.Summary()}
	case v.Worst() == health.ApplicationsDown:
		return Cell{Bad, "some are down"}
	case healthcode.IsSiteUnreachable(v.Report):
		return unknown
	case !v.works():
		return Cell{Unknown, "unknown without the datastore"}
	case v.Witness != "":
		return Cell{Unused, "listed on the servers"}
	case !a.Watched:
		return Cell{Unused, "not watched: sudo shimctl workloads enable"}
	case a.Unknown != "" || v.hasApplication(appstatus.AppUnknown):
		return Cell{Unknown, a.Summary()}
	case v.lacksCarrier(v.Primary):
		return Cell{Warn, a.Summary() + ", but the virtual address is down"}
	case len(a.Problems()) > 0:
		return Cell{Warn, a.Summary()}
	}
	return Cell{Good, a.Summary()}
}

// Plans returns only the applications' plans, with all of their steps.
func Plans(r health.Report) []Plan { return plansOf(r, lines{}) }

func plansOf(r health.Report, said lines) (all []Plan) {
	plans := appstatus.Plans(r)
	for _, p := range plans {
		plan := Plan{State: Bad, Applications: p.Applications, Fate: p.Fate, Do: said.fresh(p.Do...)}
		if p.Waiting {
			plan.State = Warn
		}
		all = append(all, plan)
	}

	// Only now, because one plan's fallback may be another's step.
	for i, p := range plans {
		all[i].Fallbacks = said.fresh(p.Fallbacks...)
	}
	return all
}

func (v view) application(a appstatus.Application, plans []Plan) Application {
	row := Application{Name: a.Name, Health: Cell{Warn, string(a.State)}, On: a.On, IfLost: unused}
	switch {
	case a.State == appstatus.AppDown:
		row.Health.State = Bad
		if i := slices.IndexFunc(plans, func(p Plan) bool { return slices.Contains(p.Applications, a.Name) }); i >= 0 {
			row.IfLost = Cell{plans[i].State, plans[i].Fate}
		}
	case a.State == appstatus.AppUnknown || !v.works():
		row.Health = unknown
	case a.State == appstatus.AppUp:
		row.Health.State = Good
		row.IfLost, row.Why = v.prospect(a), a.Why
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

func isVolumeCheck(c health.Condition) bool {
	return healthcode.Lookup(c.Code).Unit == healthcode.VolumesUnit
}

// prospect is never better than the outcome for the application's servers.
func (v view) prospect(a appstatus.Application) Cell {
	c := Cell{Good, a.IfFails}
	automatic := []string{appstatus.StaysUp, appstatus.Moves, appstatus.MovesAfterCut, appstatus.Recovers}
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
