package audit

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"
)

// moment is a revision that was known to exist at a given time.
type moment struct {
	revision int64
	at       int64
	by       fmt.Stringer
}

func (s Sight) String() string {
	return fmt.Sprintf("%s showed revision %d [%s]", s.By, s.Revision, time.Duration(s.At))
}

// records returns the moments at which a client learned of a new largest revision.
func records(in Input) []moment {
	var all []moment
	for i := range in.Entries {
		e := &in.Entries[i]
		if e.answered() && (!in.Kine || e.changed()) {
			all = append(all, moment{e.Revision, e.End, e})
		}
		for _, kv := range e.Seen {
			all = append(all, moment{kv.Mod, e.End, e})
		}
	}
	for _, s := range in.Sights {
		all = append(all, moment{s.Revision, s.At, s})
	}
	return climbing(all)
}

// climbing returns the moments that set a new largest revision.
func climbing(all []moment) []moment {
	slices.SortFunc(all, func(a, b moment) int { return cmp.Compare(a.at, b.at) })
	var out []moment
	for _, m := range all {
		if len(out) == 0 || m.revision > out[len(out)-1].revision {
			out = append(out, m)
		}
	}
	return out
}

// knownBefore returns the largest revision that was known before an instant.
func (c *checker) knownBefore(instant int64) moment { return lastBefore(c.records, instant) }

func lastBefore(all []moment, instant int64) moment {
	i := sort.Search(len(all), func(i int) bool { return all[i].at >= instant })
	if i == 0 {
		return moment{}
	}
	return all[i-1]
}

// knownBy returns the instant by which the revision certainly existed.
func (c *checker) knownBy(revision int64) int64 {
	i := sort.Search(len(c.records), func(i int) bool { return c.records[i].revision >= revision })
	if i == len(c.records) {
		return math.MaxInt64
	}
	return c.records[i].at
}

// checkRealTime checks that revisions follow real time, whichever node responds: the revision of
// every response is at least as large as all that were known before the request, and a write's is
// larger. Only a stale read may be older.
func (c *checker) checkRealTime() {
	for i := range c.Entries {
		e := &c.Entries[i]
		revision, made := c.revisionOf(e)
		before := c.knownBefore(e.Start)
		if revision == 0 || revision > before.revision ||
			!made && (c.Kine || e.Op == GetStale || revision == before.revision) {
			continue
		}
		c.violate(RewoundRevision, "", "revision %d, although %d was known before it began:\n\t%v\n\t%v",
			revision, before.revision, before.by, e)
	}
}

// revisionOf returns a request's revision, 0 if there is none, and whether the request created it.
// For a put of unknown outcome, it is the revision of its event.
func (c *checker) revisionOf(e *Entry) (revision int64, made bool) {
	if e.answered() {
		return e.Revision, e.changed()
	}
	if at := c.written[written{e.Key, e.Nonce}]; len(at) == 1 {
		return at[0], true
	}
	return 0, false
}

// beginnings returns, for each event, the earliest time at which it can have happened: the latest
// start of the requests that caused it or an earlier event.
func (c *checker) beginnings() []moment {
	starts := map[int64]int64{}
	for i := range c.Entries {
		if revision, made := c.revisionOf(&c.Entries[i]); made {
			starts[revision] = c.Entries[i].Start
		}
	}
	latest := int64(0)
	var out []moment
	for _, event := range c.timeline.Events {
		latest = max(latest, starts[event.Revision])
		out = append(out, moment{event.Revision, latest, nil})
	}
	return out
}
