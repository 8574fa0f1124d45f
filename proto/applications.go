package proto

import (
	"time"

	"kineshim/internal/health/appstatus"
)

// Applications converts the rows; nil if they aren't watched.
func Applications(a appstatus.Applications) *ApplicationList {
	if !a.Watched {
		return nil
	}
	list := &ApplicationList{Unknown: a.Unknown, PowerSwitches: a.PowerSwitches}
	for _, r := range a.Rows {
		row := &Application{Name: r.Name, Kind: r.Kind, State: string(r.State), Ready: uint32(r.Ready),
			Wanted: uint32(r.Wanted), On: r.On, IfFails: r.IfFails, Why: r.Why, Needs: r.Needs,
			Plan: r.Plan, Do: r.Do}
		for _, v := range r.Volumes {
			row.Volumes = append(row.Volumes, &ApplicationVolume{Name: v.Name, On: v.On,
				BackupUnixMilli: max(0, v.BackupAt.UnixMilli()), BackupUnknown: v.BackupUnknown, Empty: v.Empty})
		}
		list.Rows = append(list.Rows, row)
	}
	return list
}

// ApplicationsOf reverses Applications.
func ApplicationsOf(list *ApplicationList) appstatus.Applications {
	a := appstatus.Applications{Watched: list != nil, Unknown: list.GetUnknown(), PowerSwitches: list.GetPowerSwitches()}
	for _, r := range list.GetRows() {
		row := appstatus.Application{Name: r.Name, Kind: r.Kind, State: appstatus.ApplicationState(r.State),
			Ready: int(r.Ready), Wanted: int(r.Wanted), On: r.On, IfFails: r.IfFails, Why: r.Why, Needs: r.Needs,
			Plan: r.Plan, Do: r.Do}
		for _, v := range r.Volumes {
			volume := appstatus.Volume{Name: v.Name, On: v.On, BackupUnknown: v.BackupUnknown, Empty: v.Empty}
			if v.BackupUnixMilli != 0 {
				volume.BackupAt = time.UnixMilli(v.BackupUnixMilli)
			}
			row.Volumes = append(row.Volumes, volume)
		}
		a.Rows = append(a.Rows, row)
	}
	return a
}
