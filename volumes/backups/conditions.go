package backups

import (
	"cmp"
	"context"
	"errors"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/volumes/restic"
)

const (
	// lateAfter is added to a claim's interval. It allows for retries and a slow upload.
	lateAfter = 2 * time.Hour
	// overdueAfter allows for two missed nights.
	overdueAfter = 72 * time.Hour
)

// Unobserved returns the conditions after an error of Observe.
func Unobserved(err error) (all []health.Condition) {
	for _, check := range healthcode.Checks {
		if check.Unit != healthcode.VolumesUnit {
			continue
		}

		c := health.Pass(check.Code, "")
		if !errors.Is(err, ErrOff) {
			c = health.Unsure(check.Code, "", observed.CheckError{Err: "check the backups of volumes: " + shorten(err)})
		}
		all = append(all, c)
	}
	return all
}

// Conditions judges the age of all servers' backups, because a lost server reports nothing.
func (s Server) Conditions(ctx context.Context, st State) []health.Condition {
	resticErr := restic.Installed(ctx)
	return []health.Condition{
		s.failures(st, resticErr), s.backupAge(ctx, st), st.upkeepCondition(), s.readiness(ctx, st, resticErr),
		s.setAside(ctx, st),
	}
}

func (s Server) failures(st State, resticErr error) health.Condition {
	failed := observed.FailedVolumeBackups{Server: s.Host.Server}
	if resticErr != nil {
		failed.ResticErr = shorten(resticErr)
	}
	for _, v := range st.Volumes {
		if problem := st.Known[v.UID].Problem; problem != "" && s.Covers(v) == nil {
			failed.Claims = append(failed.Claims, observed.ClaimsError{Claims: []string{v.Ref()}, Err: problem})
		}
	}

	if resticErr == nil && len(failed.Claims) == 0 {
		return health.Pass(healthcode.VolumeBackupFailed, "")
	}
	return health.Fail(healthcode.VolumeBackupFailed, "", failed)
}

func (st State) upkeepCondition() health.Condition {
	u := st.upkeep
	isRecent := st.within(overdueAfter, u.Pruned) || st.within(overdueAfter, u.Began) ||
		st.within(overdueAfter, st.EnabledAt)
	if u.Problem == "" && isRecent {
		return health.Pass(healthcode.VolumeCheckFailed, "")
	}
	return health.Fail(healthcode.VolumeCheckFailed, "", observed.FailedVolumeUpkeep{Err: u.Problem})
}

func (s Server) setAside(ctx context.Context, st State) health.Condition {
	const code = healthcode.VolumeSetAside
	leftovers, err := guard.Leftovers(ctx, s.Host, st.Volumes, st.Known)
	if err != nil && len(leftovers) == 0 {
		return health.Unsure(code, "", observed.CheckError{Err: "list the storage directories: " + shorten(err)})
	}
	if len(leftovers) == 0 {
		return health.Pass(code, "")
	}

	// The copies from moves must not crowd out one that has lost writes.
	var others, moved []observed.Leftover
	for _, l := range leftovers {
		if l.Moved {
			moved = append(moved, l.Observed())
		} else {
			others = append(others, l.Observed())
		}
	}
	return health.Fail(code, "", observed.SetAside{Server: s.Host.Server, Directories: append(others, moved...)})
}

func (s Server) backupAge(ctx context.Context, st State) health.Condition {
	journals, err := volumes.LoadJournals(ctx, s.KV)
	if err != nil {
		return health.Unsure(healthcode.VolumeBackupOld, "",
			observed.CheckError{Err: "list unfinished moves and restores: " + shorten(err)})
	}
	return st.backupAge(journals)
}

func (st State) backupAge(journals map[string]volumes.Journal) health.Condition {
	var stale observed.StaleVolumes
	for _, v := range st.Volumes {
		if unbound, found := st.unbound(v, journals); found {
			stale.Unbound = append(stale.Unbound, unbound)
		} else if v.Uncovered == "" && !st.isFresh(v) {
			last := cmp.Or(st.Known[v.UID].Last, &volumes.Backup{})
			stale.Old = append(stale.Old, observed.OldVolumeBackup{Claim: v.Ref(), Server: v.Server, At: last.Time})
		}
	}

	if len(stale.Unbound)+len(stale.Old) == 0 {
		return health.Pass(healthcode.VolumeBackupOld, "")
	}
	return health.Fail(healthcode.VolumeBackupOld, "", stale)
}

// unbound reports whether a claim has lost its PV, for longer than a move or restore takes.
func (st State) unbound(v volumes.Volume, journals map[string]volumes.Journal) (_ observed.UnboundClaim, found bool) {
	e := st.Known[v.UID]
	j, unfinished := journals[v.UID]
	isBackedUp := e.Last != nil && !v.Excluded()
	// An operation may have finished, and deleted its journal, since the volumes were listed.
	isRebinding := j.Running(st.Now) || st.within(time.Minute, e.Origin.At)

	claim := observed.UnboundClaim{Claim: v.Ref(), Server: j.Target.Server}
	if unfinished {
		claim.Operation = string(cmp.Or(j.Operation, volumes.Restore))
	}
	return claim, v.PV == nil && !isRebinding && (unfinished || isBackedUp)
}

// isFresh reports whether a covered volume has a recent backup, or hasn't needed one for long.
func (st State) isFresh(v volumes.Volume) bool {
	e := st.Known[v.UID]
	oldAfter := v.Interval() + lateAfter
	if e.Last != nil {
		return st.within(oldAfter, e.Last.Time) || st.within(oldAfter, e.UnusedAt)
	}

	// The first backup is due at once, whatever the interval.
	const firstWithin = volumes.DefaultInterval + lateAfter
	return st.within(oldAfter, e.UnusedAt) || st.within(firstWithin, st.EnabledAt) ||
		st.within(firstWithin, v.PV.CreationTimestamp.Time) || st.within(firstWithin, v.PVC.CreationTimestamp.Time)
}
