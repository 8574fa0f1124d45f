package catalog

import (
	"cmp"
	"slices"
	"time"
)

// Catalog is a set of entries, in any order. Its methods don't modify it.
type Catalog []Entry

// Where returns the entries for which keep is true.
func (c Catalog) Where(keep func(Entry) bool) (kept Catalog) {
	for _, e := range c {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}

// In returns the entries of a history.
func (c Catalog) In(h History) Catalog { return c.Where(func(e Entry) bool { return e.History == h }) }

// OfCluster returns the entries of all histories of a cluster.
func (c Catalog) OfCluster(id string) Catalog {
	return c.Where(func(e Entry) bool { return e.History.Cluster() == id })
}

// Of returns the entries of a kind.
func (c Catalog) Of(k Kind) Catalog { return c.Where(func(e Entry) bool { return e.Kind == k }) }

// Until returns the entries that aren't later than t; all for the zero time.
func (c Catalog) Until(t time.Time) Catalog {
	return c.Where(func(e Entry) bool { return t.IsZero() || !e.Time.After(t) })
}

// Dumps returns the dumps of a database.
func (c Catalog) Dumps(database string) Catalog {
	return c.Where(func(e Entry) bool { return e.Kind == Database && e.Database == database })
}

// Databases returns the names of the databases that have dumps, sorted.
func (c Catalog) Databases() (names []string) {
	for _, e := range c.Of(Database) {
		names = append(names, e.Database)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Newest returns the latest entry; the zero Entry if there is none.
func (c Catalog) Newest() Entry {
	if len(c) == 0 {
		return Entry{}
	}
	return slices.MaxFunc(c, byTime)
}

// Latest returns the entry that was written last, even if a clock was wrong; the zero Entry if there
// is none.
func (c Catalog) Latest() Entry {
	if len(c) == 0 {
		return Entry{}
	}
	return slices.MaxFunc(c, byRevision)
}

// Oldest returns the earliest entry; the zero Entry if there is none.
func (c Catalog) Oldest() Entry {
	if len(c) == 0 {
		return Entry{}
	}
	return slices.MinFunc(c, byTime)
}

// ByTime returns the entries, the oldest first.
func (c Catalog) ByTime() Catalog { return slices.SortedFunc(slices.Values(c), byTime) }

// Size returns the size of all objects.
func (c Catalog) Size() (bytes int64) {
	for _, e := range c {
		bytes += e.Size
	}
	return bytes
}

func byTime(a, b Entry) int {
	return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Through, b.Through), cmp.Compare(a.ID, b.ID))
}

// byRevision is the order within a history, whatever the clocks said.
func byRevision(a, b Entry) int { return cmp.Or(cmp.Compare(a.Through, b.Through), byTime(a, b)) }

// Histories returns those that have a snapshot, in the order in which they began.
func (c Catalog) Histories() []History { return c.Of(Snapshot).ByTime().folders() }

// folders returns the histories of all entries.
func (c Catalog) folders() (all []History) {
	for _, e := range c {
		if !slices.Contains(all, e.History) {
			all = append(all, e.History)
		}
	}
	return all
}

// ConfigAt returns the configuration of a history's cluster at a time: the last one before it, or
// else the first one after it.
func (c Catalog) ConfigAt(h History, t time.Time) (Entry, bool) {
	all := c.OfCluster(h.Cluster()).Of(Config)
	if own := all.In(h); len(own) > 0 {
		all = own
	}
	if before := all.Until(t); len(before) > 0 {
		return before.Latest(), true
	}
	return all.Oldest(), len(all) > 0
}
