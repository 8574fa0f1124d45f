package workloads

import (
	"cmp"
	"context"
	"slices"
	"time"

	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/workloads/rules"
)

const (
	// restoresReportedFor is how long closing alarms can mention a restore. The last of them is sent
	// when the lost server has been repaired or replaced.
	restoresReportedFor = 30 * 24 * time.Hour
	// restoredStartsWithin is how long an application gets to become ready after a restore.
	restoredStartsWithin = 2 * time.Minute
)

// Catalog has what is known about each volume's backups, by its claim's UID.
type Catalog map[string]CatalogEntry

// CatalogEntry is about one claim.
type CatalogEntry struct {
	// BackupAt is the time of its last backup. It is zero if there is none.
	BackupAt time.Time
	// Unused means that it had no files at the last attempt.
	Unused bool
	// Restore is zero unless its current directory comes from a restore or a release.
	Restore healthcode.Restore
	// Move is zero unless the claim is being moved, or its current directory comes from a move.
	Move VolumeMove
}

// loadCatalog keeps the last catalog after an error: the backups in it still exist.
func (m *Manager) loadCatalog(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()

	catalog, err := m.cfg.Catalog(ctx)
	if err != nil {
		m.cfg.Log.Debug("can't load the catalog of the volumes' backups", "error", err)
		return
	}
	m.catalog.Store(&catalog)
}

// entry returns the zero value if the catalog hasn't been read.
func (c *Catalog) entry(uid string) CatalogEntry {
	if c == nil {
		return CatalogEntry{}
	}
	return (*c)[uid]
}

// describe returns what is known about a claim's backups.
func (c *Catalog) describe(claim rules.LocalClaim) observed.PinnedClaim {
	v := withBackup(rules.Volume{ClaimUID: claim.UID}, c)
	return observed.PinnedClaim{
		Ref: claim.Ref, BackupAt: v.BackupAt, BackupUnknown: v.BackupUnknown, Empty: v.Empty, Excluded: claim.Excluded,
	}
}

// restores returns the recent ones, the latest first.
func (c *Catalog) restores() (all []healthcode.Restore) {
	if c == nil {
		return nil
	}
	for _, e := range *c {
		if time.Since(e.Restore.At) < restoresReportedFor {
			all = append(all, e.Restore)
		}
	}

	slices.SortFunc(all, func(a, b healthcode.Restore) int {
		return cmp.Or(b.At.Compare(a.At), cmp.Compare(a.Claim, b.Claim))
	})
	return all[:min(len(all), healthcode.MaxRestores)]
}

// excuseRestored counts the applications that have just been restored as starting. As pending ones,
// they would raise another alarm at once, because they have been down for long.
func (c *Catalog) excuseRestored(o rules.Outage, applications []rules.Application) rules.Outage {
	justRestored := func(v rules.Volume) bool {
		return time.Since(c.entry(v.ClaimUID).Restore.At).Abs() < restoredStartsWithin
	}
	for _, a := range applications {
		if i := slices.Index(o.Pending, a.Workload); i >= 0 && slices.ContainsFunc(a.Volumes, justRestored) {
			o.Pending = slices.Delete(o.Pending, i, i+1)
			o.Starting = append(o.Starting, a.Workload)
		}
	}
	return o
}
