package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/volumes/restic"
)

const (
	// lateAfter is added to a claim's interval. It allows for retries and a slow upload.
	lateAfter = 2 * time.Hour
	// overdueAfter allows for two missed nights.
	overdueAfter = 72 * time.Hour
	// maxListed limits the volumes in a condition.
	maxListed = 5
)

// Unobserved returns the conditions after an error of Observe.
func Unobserved(err error) (all []health.Condition) {
	for _, check := range healthcode.Checks {
		if check.Unit != healthcode.VolumesUnit {
			continue
		}

		c := health.Pass(check.Code, "")
		if !errors.Is(err, ErrOff) {
			c = health.Unsure(check.Code, "", nil).Say("%s", "The backups of volumes can't be checked: "+shorten(err))
		}
		all = append(all, c)
	}
	return all
}

// Conditions judges the age of all servers' backups, because a lost server reports nothing.
func (s Server) Conditions(ctx context.Context, st State) []health.Condition {
	var failures []string
	resticErr := restic.Installed(ctx)
	if resticErr != nil {
		failures = append(failures, shorten(resticErr))
	}
	for _, v := range st.Volumes {
		if problem := st.Known[v.UID].Problem; problem != "" && s.Covers(v) == nil {
			failures = append(failures, v.Ref()+": "+problem)
		}
	}

	u := st.upkeep
	if u.Problem == "" && !st.within(overdueAfter, u.Pruned) && !st.within(overdueAfter, u.Began) &&
		!st.within(overdueAfter, st.EnabledAt) {
		u.Problem = "That has not finished for three days. A running backup prevents it."
	}

	return []health.Condition{
		health.Fail(healthcode.VolumeBackupFailed, "", nil).Say("%s can't back up all of its volumes.", s.Host.Server).
			Because(abridge(failures)...).
			Do("Fix the cause, and retry on " + s.Host.Server + ": sudo shimctl volumes backup").PassIfEmpty(),
		s.backupAge(ctx, st),
		health.Fail(healthcode.VolumeCheckFailed, "", nil).Say("The volumes' backups can't be checked and pruned.").
			Because(u.Problem).Do("Fix the cause, and retry on the primary: sudo shimctl volumes check").PassIfEmpty(),
		s.readiness(ctx, st, resticErr),
		s.setAside(ctx, st),
	}
}

// abridge keeps maxListed items, and counts the rest.
func abridge(items []string) []string {
	if len(items) <= maxListed {
		return items
	}
	return append(slices.Clone(items[:maxListed]), fmt.Sprintf("and %d more", len(items)-maxListed))
}

func (s Server) setAside(ctx context.Context, st State) health.Condition {
	leftovers, err := guard.Leftovers(ctx, s.Host, st.Volumes, st.Known)
	if err != nil && len(leftovers) == 0 {
		return health.Unsure(healthcode.VolumeSetAside, "", nil).Say("%s", "The storage directories can't be listed: "+shorten(err))
	}

	c := health.Fail(healthcode.VolumeSetAside, "", nil).Say("%s has directories that a restore or move has set aside.", s.Host.Server)
	// The copies from moves must not crowd out one that has lost writes.
	others := slices.DeleteFunc(slices.Clone(leftovers), func(l guard.Leftover) bool { return l.Moved })
	leftovers = append(others, slices.DeleteFunc(leftovers, func(l guard.Leftover) bool { return !l.Moved })...)

	for _, l := range leftovers[:min(len(leftovers), maxListed)] {
		c = c.Because(fmt.Sprintf("%q has %s", l.Path, l.Describe())).Do(l.Remedy())
	}
	if len(leftovers) > maxListed {
		c = c.Do(fmt.Sprintf("To list all %d, run on %s: sudo shimctl volumes", len(leftovers), s.Host.Server))
	}
	return c.PassIfEmpty()
}

func (s Server) backupAge(ctx context.Context, st State) health.Condition {
	journals, err := volumes.LoadJournals(ctx, s.KV)
	if err != nil {
		return health.Unsure(healthcode.VolumeBackupOld, "", nil).Say("%s", "Unfinished moves and restores can't be checked: "+shorten(err))
	}
	return st.backupAge(journals)
}

func (st State) backupAge(journals map[string]volumes.Journal) health.Condition {
	var unbound, remedies, old []string
	for _, v := range st.Volumes {
		if remedy := st.rebindRemedy(v, journals); remedy != "" {
			unbound = append(unbound, v.Ref()+" has lost its PersistentVolume")
			remedies = append(remedies, remedy)
		} else if why := st.whyOld(v); why != "" {
			old = append(old, why)
		}
	}

	details := slices.Concat(unbound, old)
	c := health.Fail(healthcode.VolumeBackupOld, "", nil).Say("There is no recent backup of %d of the volumes.", len(details)).
		Because(abridge(details)...).Do(abridge(remedies)...)
	if len(old) > 0 {
		c = c.Do("On the volume's server: sudo shimctl volumes backup",
			"If that server is lost, on the other one: sudo shimctl volumes restore NAMESPACE/CLAIM")
	}
	return c.PassIfEmpty()
}

// rebindRemedy returns "" unless a claim has lost its PV, for longer than a move or restore takes.
func (st State) rebindRemedy(v volumes.Volume, journals map[string]volumes.Journal) string {
	e := st.Known[v.UID]
	j, unfinished := journals[v.UID]
	isBackedUp := e.Last != nil && !v.Excluded()
	// An operation may have finished, and deleted its journal, since the volumes were listed.
	isRebinding := j.Running(st.Now) || st.within(time.Minute, e.Origin.At)

	switch {
	case v.PV != nil || isRebinding:
		return ""
	case j.Operation == volumes.Move:
		return fmt.Sprintf("Unless it is still running, repeat sudo shimctl volumes move %s on %s. "+
			"If %[2]s is down, run it on the other server. "+
			"Only if it says to, restore the volume: that loses its latest changes",
			v.Ref(), j.Target.Server)
	case unfinished:
		return fmt.Sprintf("Unless it is still running, repeat sudo shimctl volumes %s %s on %s, with the same options",
			cmp.Or(j.Operation, volumes.Restore), v.Ref(), j.Target.Server)
	case isBackedUp:
		return fmt.Sprintf("Recreate the PersistentVolume of %s, if its files still exist. "+
			"Otherwise recreate the claim, and run sudo shimctl volumes restore %[1]s", v.Ref())
	}
	return ""
}

// whyOld returns "" unless a volume should have had a backup by now.
func (st State) whyOld(v volumes.Volume) string {
	e := st.Known[v.UID]
	switch {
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
	oldAfter := v.Interval() + lateAfter
	if e.Last != nil {
		return st.within(oldAfter, e.Last.Time) || st.within(oldAfter, e.UnusedAt)
	}

	// The first backup is due at once, whatever the interval.
	const firstWithin = volumes.DefaultInterval + lateAfter
	return st.within(oldAfter, e.UnusedAt) || st.within(firstWithin, st.EnabledAt) ||
		st.within(firstWithin, v.PV.CreationTimestamp.Time) || st.within(firstWithin, v.PVC.CreationTimestamp.Time)
}
