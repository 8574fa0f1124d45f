package catalog

import (
	"fmt"
	"slices"
	"time"
)

// Outcome is the result of loading a dump. The numbers are stored.
type Outcome int64

const (
	// NotLoaded means that the dump hasn't been tried.
	NotLoaded Outcome = iota
	SchemaLoads
	RowsLoad
	// LoadsPartly means that indexes, constraints or the like had to be skipped.
	LoadsPartly
	FailsToLoad
)

// String returns a word for JSON and tables.
func (o Outcome) String() string {
	return map[Outcome]string{
		NotLoaded: "", SchemaLoads: "schema", RowsLoad: "rows", LoadsPartly: "partly", FailsToLoad: "failed",
	}[o]
}

// IsProblem reports whether a restore would be incomplete, or fail.
func (o Outcome) IsProblem() bool { return o >= LoadsPartly }

// BeforeRestore marks a dump of the content that a restore was about to replace. The number is stored.
const BeforeRestore = 1

// IsUndo reports whether a dump was made so that a restore can be undone.
func (e Entry) IsUndo() bool { return e.Kind == Database && e.After == BeforeRestore }

// LoadedEntry returns the entry that records an outcome for a dump.
func LoadedEntry(dump Entry, o Outcome, now time.Time) Entry {
	return Entry{Kind: Loaded, Time: now, After: int64(o), Through: dump.Time.UnixMilli(), Database: dump.Database}
}

// accompanies reports whether e has the settings of a dump, or the outcome of loading it.
func (e Entry) accompanies(dump Entry) bool {
	return e.Database == dump.Database &&
		(e.Kind == Settings && e.Time.Equal(dump.Time) || e.Kind == Loaded && e.Through == dump.Time.UnixMilli())
}

// SettingsOf returns the entry with a dump's settings. Versions before 0.4.0 stored none.
func (c Catalog) SettingsOf(dump Entry) (Entry, bool) {
	e := c.In(dump.History).Of(Settings).Where(func(e Entry) bool { return e.accompanies(dump) }).Newest()
	return e, e.Kind != ""
}

// OutcomeOf returns the result of the last attempt to load a dump, and its time.
func (c Catalog) OutcomeOf(dump Entry) (Outcome, time.Time) {
	e := c.Where(func(e Entry) bool { return e.Kind == Loaded && e.accompanies(dump) }).Newest()
	return Outcome(e.After), e.Time
}

// LastLoaded returns a database's latest dump that was tried, with no worse outcome than worst; the
// zero Entry if there is none.
func (c Catalog) LastLoaded(database string, worst Outcome) Entry {
	outcomes := c.Of(Loaded)
	return c.Dumps(database).Where(func(dump Entry) bool {
		o, _ := outcomes.OutcomeOf(dump)
		return o != NotLoaded && o <= worst
	}).Latest()
}

// DumpAt returns a database's last dump before the moment. A recovered cluster that has none has the
// one that it was recovered with.
func (c Catalog) DumpAt(database string, m Moment) (Entry, error) {
	bases, err := c.Bases(m)
	if err != nil {
		return Entry{}, err
	}
	var visited []string
	for h := bases[0].History; !slices.Contains(visited, h.Cluster()); {
		visited = append(visited, h.Cluster())
		cluster := c.OfCluster(h.Cluster())
		dumps := cluster.Dumps(database).Until(m.Time).Where(func(e Entry) bool {
			return m.Revision == 0 || e.Through <= m.Revision
		})
		if own := dumps.In(h); len(own) > 0 {
			dumps = own
		}
		if len(dumps) > 0 {
			return dumps.Latest(), nil
		}
		for _, o := range cluster.Of(Origin) {
			if o.Parent().Cluster() == o.History.Cluster() {
				continue
			}
			if h, m = o.Parent(), (Moment{}); o.Cause() == Rollback {
				m.Revision = o.After
			}
		}
	}
	return Entry{}, fmt.Errorf("the backup has no dump of the database %q from that time: see shimctl backup list",
		database)
}
