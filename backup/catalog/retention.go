package catalog

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// Policy is config.Keep. Periods without a backup don't count, so neither a long outage nor a clock
// that jumps ahead expires everything.
type Policy struct{ Hours, Days, Weeks int }

// Expired returns the objects of the current history's cluster that no kept moment needs, the highest
// revision first: deleting them in that order never leaves changes without their predecessor.
// Nothing expires until the current history has been verified, and an abandoned history never does.
func (c Catalog) Expired(current History, p Policy, now time.Time) Catalog {
	all := c.OfCluster(current.Cluster()).Where(func(e Entry) bool { return e.Kind != Unreadable })
	all = all.WithoutAbandoned(Origin)
	dated := all.Until(now) // the others may have false dates, and must not displace anything
	verified := dated.In(current).Of(Verified).Latest()
	if verified.Kind == "" {
		return nil
	}
	keep := kept{}
	keep.add(verified)
	isBase := func(s Entry) bool { return s.Through == verified.After }
	base := all.In(current).Of(Snapshot).Until(verified.Time).Where(isBase)
	keep.from(all.In(current), cmp.Or(base.Latest(), Entry{Through: verified.After}))

	data := dated.Where(Entry.isData)
	since := data.startOfLast(p.Hours+1, time.Hour) // the newest hour is incomplete
	before := data.Where(func(e Entry) bool { return e.Time.Before(since) })
	for _, h := range all.folders() {
		if !all.In(h).Where(Entry.isData).Newest().Time.Before(since) || h == before.Newest().History {
			keep.from(all.In(h), data.In(h).baseFor(since))
		}
	}
	keep.onePerPeriod(dated.Of(Snapshot), p)
	for _, name := range dated.Databases() {
		keep.onePerPeriod(dated.Dumps(name), p)
		keep.add(dated.Dumps(name).Until(since).Latest())
		keep.lastLoaded(all, name)
	}
	for _, e := range all { // changes go by their revisions alone, so that a false date leaves no gap
		if e.Kind != Changes && e.Kind != Verified && !e.Time.Before(since) {
			keep.add(e)
		}
	}
	keep.origins(all)
	keep.endsBeforeGaps(all)
	keep.companions(all)
	configs := all.Of(Config)
	for _, s := range all.Of(Snapshot) {
		for _, t := range []time.Time{s.Time, since} {
			if config, ok := configs.ConfigAt(s.History, t); ok && keep[s.Name()] {
				keep.add(config)
			}
		}
	}
	expired := all.Where(func(e Entry) bool { return !keep[e.Name()] })
	slices.SortFunc(expired, func(a, b Entry) int { return byRevision(b, a) })
	return expired
}

// ExpiredUnverified is Expired for a destination that may be too full to store another verification.
// If the current history has none, an earlier one's counts.
func (c Catalog) ExpiredUnverified(current History, p Policy, now time.Time) Catalog {
	verified := c.OfCluster(current.Cluster()).WithoutAbandoned().Of(Verified).Until(now)
	if len(verified) == 0 || len(verified.In(current)) > 0 {
		return c.Expired(current, p, now)
	}
	return c.Expired(verified.Latest().History, p, now).Where(func(e Entry) bool { return e.History != current })
}

// baseFor returns the snapshot that a history's moments since a time need; the zero Entry if all are
// needed. A snapshot with an earlier date that follows some of them is from a wrong clock.
func (c Catalog) baseFor(since time.Time) (base Entry) {
	for _, e := range slices.SortedFunc(slices.Values(c), byRevision) {
		if !e.Time.Before(since) {
			break
		}
		if e.Kind == Snapshot {
			base = e
		}
	}
	return base
}

// startOfLast returns when the last n periods that have entries begin; the zero time if there are
// fewer.
func (c Catalog) startOfLast(n int, period time.Duration) time.Time {
	starts := map[time.Time]bool{}
	for _, e := range c {
		starts[e.Time.UTC().Truncate(period)] = true
	}
	if len(starts) < n {
		return time.Time{}
	}
	return slices.SortedFunc(maps.Keys(starts), time.Time.Compare)[len(starts)-n]
}

// kept is a set of names.
type kept map[string]bool

func (k kept) add(e Entry) { k[e.Name()] = true }

// from keeps every moment of a history from a snapshot on.
func (k kept) from(history Catalog, base Entry) {
	for _, e := range history {
		if e.Kind == Snapshot && byRevision(e, base) >= 0 || e.Kind == Changes && e.Through > base.Through {
			k.add(e)
		}
	}
}

// origins keeps all origins, and the writes that a forced promotion has left behind, of which the backup
// may have the only copy.
func (k kept) origins(c Catalog) {
	for _, o := range c.Of(Origin) {
		parent := c.In(o.Parent())
		if k.add(o); !o.isForced() || c.End(o.Parent()) <= o.After {
			continue
		}
		k.from(parent, parent.Of(Snapshot).Where(func(s Entry) bool { return s.Through <= o.After }).Latest())
		for _, name := range parent.Databases() {
			k.add(parent.Dumps(name).Latest())
		}
	}
}

// endsBeforeGaps keeps the last moments before a gap for as long as their snapshot, because the gap
// may hide a rollback.
func (k kept) endsBeforeGaps(c Catalog) {
	for _, o := range c.originsBy(Gap) {
		parent := c.In(o.Parent())
		if base := parent.Of(Snapshot).Latest(); k[base.Name()] {
			k.from(parent, base)
		}
	}
}

// companions keeps what belongs to the dumps that are kept. An unchanged dump is loaded again each night,
// so only its last outcome is.
func (k kept) companions(c Catalog) {
	companions := c.Where(func(e Entry) bool { return e.Kind == Settings || e.Kind == Loaded })
	for _, dump := range c.Of(Database) {
		if k[dump.Name()] {
			own := companions.Where(func(e Entry) bool { return e.accompanies(dump) })
			k.add(own.Of(Settings).Newest())
			k.add(own.Of(Loaded).Newest())
		}
	}
}

// onePerPeriod keeps each history's newest entry of the last days and weeks.
func (k kept) onePerPeriod(c Catalog, p Policy) {
	type slot struct {
		history History
		start   time.Time
	}
	for period, n := range map[time.Duration]int{day: p.Days, week: p.Weeks} {
		since, newest := c.startOfLast(n, period), map[slot]Entry{}
		for _, e := range c.ByTime() {
			if !e.Time.Before(since) {
				newest[slot{e.History, e.Time.UTC().Truncate(period)}] = e
			}
		}
		for _, e := range newest {
			k.add(e)
		}
	}
}

// recentDumps cover four hours at the shortest interval.
const recentDumps = 48

// SurplusDumps returns those of a database's dumps in a history that are neither among the recentDumps, nor
// the last of their hour, followed by their companions. It leaves all that Expired keeps beyond
// Policy.Hours, those that undo a restore, and those that were taken with a snapshot, as before a risky change.
func (c Catalog) SurplusDumps(h History, database string) Catalog {
	own := c.In(h).Where(func(e Entry) bool { return e.Database == database })
	dumps := Catalog(slices.SortedFunc(slices.Values(own.Of(Database)), byRevision))
	if len(dumps) <= recentDumps {
		return nil
	}

	keep := kept{}
	keep.lastLoaded(c, database)
	lastOfHour := map[int64]Entry{}
	for _, e := range dumps.ByTime() {
		lastOfHour[e.Time.Truncate(time.Hour).Unix()] = e
	}
	for _, e := range lastOfHour {
		keep.add(e)
	}

	snapshots := c.In(h).Of(Snapshot)
	surplus := dumps[:len(dumps)-recentDumps].Where(func(dump Entry) bool {
		hasSnapshot := slices.ContainsFunc(snapshots, func(s Entry) bool { return s.Through == dump.Through })
		return !keep[dump.Name()] && !hasSnapshot && !dump.IsUndo()
	})
	companions := own.Where(func(e Entry) bool { return slices.ContainsFunc(surplus, e.accompanies) })
	return append(surplus, companions...)
}

// lastLoaded keeps a database's last dump with each outcome, or a better one.
func (k kept) lastLoaded(c Catalog, database string) {
	for _, worst := range []Outcome{RowsLoad, LoadsPartly, FailsToLoad} {
		k.add(c.LastLoaded(database, worst))
	}
}
