package overview

import (
	"fmt"
	"slices"
	"time"

	"kineshim/internal/health"
)

// Backup is the state of the datastore's backup.
type Backup struct {
	// Stored means that something is known to be stored, and Retrying that the last attempt has failed.
	Stored, Retrying bool
	// Behind is the age of the oldest change that isn't stored.
	Behind time.Duration
}

func (v view) backup() Cell {
	checks := v.Where(func(c health.Condition) bool { return c.Code.Check().Alarm == health.BackupBehind.Check().Alarm })
	switch b := v.Backup; {
	case slices.ContainsFunc(checks, health.Condition.Fails):
		return Cell{Warn, "has a problem: see above"}
	case v.Witness != "":
		return Cell{Unused, "shown on the servers"}
	case b == nil:
		return Cell{Unused, "not set up: sudo shimctl backup setup DESTINATION"}
	case !v.works():
		return Cell{Unknown, "unknown without the datastore"}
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
	var all []health.Volume
	for _, a := range v.Applications.Rows {
		all = append(all, a.Volumes...)
	}
	const datastore = "the datastore is backed up"
	switch {
	case !v.Applications.Watched:
		return Cell{Good, datastore}
	case v.Applications.Unknown != "", slices.ContainsFunc(all, func(o health.Volume) bool { return o.BackupUnknown }):
		return Cell{Unknown, datastore + "; the volumes are unknown"}
	case slices.ContainsFunc(all, func(o health.Volume) bool { return o.BackupAt.IsZero() }):
		return Cell{Unused, datastore + ", but not every volume"}
	}
	return Cell{Good, "up to date"}
}
