package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// An Origin entry names a history that its own one follows. After is the fork: the parent's last
// revision that the history has. Through is the parent's last revision when the history began, and
// Time that of the fork.

// Cause is why a history began.
type Cause string

const (
	// Restore has replaced the data of a running cluster.
	Restore Cause = "restore"
	// Recovery has put all of the parent's data on new machines, and Rollback that of an earlier moment.
	Recovery Cause = "recovery"
	Rollback Cause = "rollback"

	forcePrefix = "force"
)

// Force is the cause after a promotion in that epoch, which may have discarded writes.
func Force(epoch uint64) Cause { return Cause(fmt.Sprint(forcePrefix, epoch)) }

// Cause returns that of an Origin entry.
func (e Entry) Cause() Cause {
	cause, _, _ := strings.Cut(e.Database, "-")
	return Cause(cause)
}

// Parent returns that of an Origin entry.
func (e Entry) Parent() History {
	_, parent, _ := strings.Cut(e.Database, "-")
	return History(parent)
}

func (e Entry) isForced() bool { return strings.HasPrefix(string(e.Cause()), forcePrefix) }

// describes reports whether an Origin entry is about a history. A recovery is the origin of its whole
// cluster.
func (e Entry) describes(h History) bool {
	return e.History == h || e.Parent().Cluster() != e.History.Cluster() && e.History.Cluster() == h.Cluster()
}

// End returns a history's last revision; 0 if it has no data.
func (c Catalog) End(h History) int64 { return c.In(h).Where(Entry.isData).Latest().Through }

// NewOrigin returns the entry, without its own history, for one that forks from parent now.
func (c Catalog) NewOrigin(cause Cause, parent History, fork int64) Entry {
	data := c.In(parent).Where(Entry.isData)
	at := data.Latest()
	if later := data.Where(func(e Entry) bool { return e.Through >= fork }); len(later) > 0 {
		at = slices.MinFunc(later, byRevision)
	}
	label := string(cause) + "-" + string(parent)
	return Entry{Kind: Origin, Time: at.Time, After: fork, Through: c.End(parent), Database: label}
}

// MissingOrigins returns the entries that a running cluster's new history needs before its first
// snapshot: one for each other history of the cluster, so that none depends on another that may
// expire. fork returns the newest revision in the new data that isn't above a limit. forced is the
// epoch of the last forced promotion, or 0.
func (c Catalog) MissingOrigins(h History, forced uint64, fork func(limit int64) int64) (missing Catalog) {
	c = c.OfCluster(h.Cluster())
	if len(c.In(h).Of(Snapshot)) > 0 {
		return nil
	}
	origins := c.Of(Origin)
	others := origins.Where(func(o Entry) bool { return o.History != h && c.End(o.History) > 0 })
	newlyForced := forced > 0 && !slices.ContainsFunc(others, func(o Entry) bool { return o.Cause() == Force(forced) })
	for _, parent := range c.Where(Entry.isData).folders() {
		names := func(o Entry) bool { return o.Parent() == parent }
		if parent == h || slices.ContainsFunc(origins.In(h), names) {
			continue
		}
		cause := Restore
		if newlyForced && !slices.ContainsFunc(others, names) {
			cause = Force(forced)
		}
		missing = append(missing, c.NewOrigin(cause, parent, fork(c.End(parent))))
	}
	return missing
}

// supersedes reports whether an Origin entry's history leaves no doubt that it is newer than its parent.
func (c Catalog) supersedes(o Entry) bool {
	return o.Cause() != Rollback && c.End(o.Parent()) <= o.Through
}

// ancestors returns a history and all that it descends from.
func (c Catalog) ancestors(h History) []History {
	all, origins := []History{h}, c.Of(Origin)
	for i := 0; i < len(all); i++ {
		for _, o := range origins {
			if o.describes(all[i]) && !slices.Contains(all, o.Parent()) {
				all = append(all, o.Parent())
			}
		}
	}
	return all
}

// origin returns the entry for the history that h's data came from.
func (c Catalog) origin(h History) (Entry, bool) {
	own := c.In(h).Of(Origin)
	if branched := own.originsBy(Diverged, Gap); len(branched) > 0 {
		return branched.Oldest(), true
	}
	if len(own) == 0 { // a recovery may record it before the restored data has its own lineage
		own = c.Of(Origin).Where(func(o Entry) bool { return o.describes(h) })
	}
	if len(own) == 0 {
		return Entry{}, false
	}
	// The same fork is recorded for all histories that end after it. It is in the first of them.
	byFork := func(a, b Entry) int { return cmp.Or(cmp.Compare(a.After, b.After), byRevision(b, a)) }
	return slices.MaxFunc(own, byFork), true
}

// Provenance says where a history's data came from; "" if that isn't recorded.
func (c Catalog) Provenance(h History) string {
	o, ok := c.origin(h)
	if !ok {
		return ""
	}
	how := "restored from"
	switch {
	case o.Cause() == Diverged:
		return fmt.Sprintf("began after the servers were rolled back; history %s has the writes that they lost", o.Parent())
	case o.Cause() == Gap:
		return fmt.Sprintf("began after a gap in the backup, at the end of history %s", o.Parent())
	case o.isForced():
		how = "began with a forced promotion, with"
	case o.Parent().Cluster() != h.Cluster():
		how = "recovered from"
	}
	text := fmt.Sprintf("%s the data of %s in history %s", how, Format(o.Time), o.Parent())
	if !c.supersedes(o) || o.isForced() && o.After < o.Through {
		text += ", which has later data"
	}
	return text
}

// DataTime returns the age of a history's data, given its date in the backup. If the history has
// never been written to, its data is as old as the fork.
func (c Catalog) DataTime(h History, stored time.Time) time.Time {
	own := c.In(h)
	if o, ok := c.origin(h); ok && len(own.Where(Entry.isData)) == 1 && o.Time.Before(stored) {
		return o.Time
	}
	return stored
}
