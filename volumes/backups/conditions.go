package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/internal/health"
	"kineshim/volumes"
	"kineshim/volumes/restic"
)

const (
	// oldAfter allows for a missed backup and a slow upload.
	oldAfter = 3 * time.Hour
	// overdueAfter allows for two missed nights.
	overdueAfter = 72 * time.Hour
	// maxListed limits the volumes in a condition.
	maxListed = 5
)

// Unobserved returns the conditions after an error of Observe.
func Unobserved(err error) (all []health.Condition) {
	for _, code := range []health.Code{health.VolumeBackupFailed, health.VolumeBackupOld, health.VolumeCheckFailed} {
		c := health.Pass(code, "")
		if !errors.Is(err, ErrOff) {
			c = health.Unsure(code, "", "The backups of volumes can't be checked: "+shorten(err))
		}
		all = append(all, c)
	}
	return all
}

// Conditions judges the age of all servers' backups, because a lost server reports nothing.
func (s Server) Conditions(ctx context.Context, st State) []health.Condition {
	var failures, old []string
	if err := restic.Installed(ctx); err != nil {
		failures = append(failures, shorten(err))
	}
	for _, v := range st.Volumes {
		if problem := st.Known[v.UID].Problem; problem != "" && s.Covers(v) == nil {
			failures = append(failures, v.Ref()+": "+problem)
		}
		if why := st.whyOld(v); why != "" {
			old = append(old, why)
		}
	}
	u := st.upkeep
	if u.Problem == "" && !st.within(overdueAfter, u.Pruned) && !st.within(overdueAfter, u.Began) &&
		!st.within(overdueAfter, st.EnabledAt) {
		u.Problem = "That has not finished for three days. A running backup prevents it."
	}
	return []health.Condition{
		health.Fail(health.VolumeBackupFailed, "", "%s can't back up all of its volumes.", s.Host.Server).
			Because(failures[:min(len(failures), maxListed)]...).
			Do("Fix the cause, and retry on " + s.Host.Server + ": sudo shimctl volumes backup").PassIfEmpty(),
		health.Fail(health.VolumeBackupOld, "", "There is no recent backup of %d of the volumes.", len(old)).
			Because(old[:min(len(old), maxListed)]...).
			Do("On the volume's server: sudo shimctl volumes backup",
				"If that server is lost, on the other one: sudo shimctl volumes restore NAMESPACE/CLAIM").PassIfEmpty(),
		health.Fail(health.VolumeCheckFailed, "", "The volumes' backups can't be checked and pruned.").
			Because(u.Problem).Do("Fix the cause, and retry on the primary: sudo shimctl volumes check").PassIfEmpty(),
	}
}

// whyOld returns "" unless a volume should have had a backup by now.
func (st State) whyOld(v volumes.Volume) string {
	switch e := st.Known[v.UID]; {
	case v.PV == nil && e.Last != nil && !v.Excluded():
		return fmt.Sprintf("%s has lost its PersistentVolume: run or repeat sudo shimctl volumes restore %[1]s", v.Ref())
	case v.Uncovered != "" || st.isFresh(v):
		return ""
	case e.Last == nil:
		return fmt.Sprintf("%s on %s has no backup yet", v.Ref(), v.Server)
	default:
		return fmt.Sprintf("%s on %s was last backed up at %s", v.Ref(), v.Server, e.Last.Time.Format(time.RFC3339))
	}
}

// isFresh reports whether a covered volume has a recent backup, or hasn't needed one for long.
func (st State) isFresh(v volumes.Volume) bool {
	e := st.Known[v.UID]
	if e.Last != nil {
		return st.within(oldAfter, e.Last.Time) || st.within(oldAfter, e.UnusedAt)
	}
	return st.within(oldAfter, e.UnusedAt) || st.within(oldAfter, st.EnabledAt) ||
		st.within(oldAfter, v.PV.CreationTimestamp.Time) || st.within(oldAfter, v.PVC.CreationTimestamp.Time)
}
