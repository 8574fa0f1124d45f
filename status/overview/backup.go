package overview

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
)

// maxVolumesNamed limits the volumes without a backup that the overview names.
const maxVolumesNamed = 3

// Backup is the state of the datastore's backup.
type Backup struct {
	// Stored means that something is known to be stored, and Retrying that the last attempt has failed.
	Stored, Retrying bool
	// Behind is the age of the oldest change that isn't stored.
	Behind time.Duration
}

func (v view) backup() Cell {
	checks := v.Where(func(c health.Condition) bool {
		return healthcode.Lookup(c.Code).Alarm == healthcode.Lookup(healthcode.BackupBehind).Alarm
	})
	switch b := v.Backup; {
	case slices.ContainsFunc(checks, health.Condition.Fails):
		return Cell{Warn, "has a problem: see above"}
	case v.Witness != "":
		return Cell{Unused, "shown on the servers"}
	case b == nil:
		return Cell{Unused, "not set up: sudo shimctl backup setup DESTINATION"}
	case !v.works():
		return Cell{Unknown, "unknown without the datastore"}
	case v.Get(healthcode.BackupBehind, "").ImpliedBy == healthcode.PartLeftOut:
		return Cell{Warn, "not running: see above"}
	case b.Retrying:
		return Cell{Unknown, "retrying after an error"}
	case !b.Stored:
		return Cell{Unknown, "not confirmed yet"}
	case b.Behind >= 2*time.Minute:
		return Cell{Unknown, fmt.Sprintf("%d min behind", b.Behind/time.Minute)}
	case slices.ContainsFunc(checks, health.Condition.IsDoubtful):
		return Cell{Unknown, "stored, but not all checks have run yet"}
	}
	return v.volumeBackups()
}

// volumeBackups is for a datastore whose backup is current.
func (v view) volumeBackups() Cell {
	var all []appstatus.Volume
	var lacking []string
	for _, a := range v.Applications.Rows {
		all = append(all, a.Volumes...)
		for _, volume := range a.Volumes {
			if name := volumeName(a, volume); volume.LacksBackup() && !slices.Contains(lacking, name) {
				lacking = append(lacking, name)
			}
		}
	}

	const datastore = "the datastore is backed up"
	switch {
	case !v.Applications.Watched:
		return Cell{Good, datastore}
	case v.Applications.Unknown != "", slices.ContainsFunc(all, func(o appstatus.Volume) bool { return o.BackupUnknown }):
		return Cell{Unknown, datastore + "; the volumes are unknown"}
	case len(lacking) > maxVolumesNamed:
		return Cell{Unused, fmt.Sprintf("%s, but not volume %s and %d more: sudo shimctl workloads", datastore,
			strings.Join(lacking[:maxVolumesNamed], ", "), len(lacking)-maxVolumesNamed)}
	case len(lacking) > 0:
		return Cell{Unused, datastore + ", but not volume " + strings.Join(lacking, ", ")}
	}
	return Cell{Good, "up to date"}
}

// volumeName returns a hostPath as it is, and any other volume as namespace/name.
func volumeName(a appstatus.Application, v appstatus.Volume) string {
	if strings.HasPrefix(v.Name, "/") {
		return v.Name
	}
	namespace, _, _ := strings.Cut(a.Name, "/")
	return namespace + "/" + v.Name
}
