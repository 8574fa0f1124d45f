package catalog

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/timespan"
)

// Moment is what to restore. Without a time and a revision, it is the newest.
type Moment struct {
	Time     time.Time
	Revision int64
	// History is the beginning of the history's name; "" chooses one.
	History string
	// Current is the running cluster's history, if there is one. It is preferred to its cluster's other
	// histories, and those to other clusters'.
	Current History
	// Now is the present, after which dates are false. The zero time trusts all dates.
	Now time.Time
}

// ErrEmpty means that a destination has nothing to restore.
var ErrEmpty = errors.New("the destination has no backup: check the bucket and the path")

// Bases returns the snapshots from which the moment can be replayed, the nearest first. They are of
// one history.
func (c Catalog) Bases(m Moment) (Catalog, error) {
	all := c
	m.Current = c.LastBranch(m.Current) // a node that has just started doesn't know it yet
	c = c.Where(func(e Entry) bool { return strings.HasPrefix(string(e.History), m.History) })
	switch unreadable := c.Of(Unreadable); {
	case len(unreadable) > 0 && len(c.In(m.Current).Of(Snapshot).Until(m.Time)) == 0:
		return nil, all.ambiguous("a folder of the backup can't be read, and may have newer data", c.Histories(), m)
	case len(all.Of(Snapshot)) == 0:
		return nil, ErrEmpty
	case len(c.Of(Snapshot)) == 0:
		return nil, fmt.Errorf("there is no history %q: see shimctl backup list", m.History)
	}
	bases := c.Of(Snapshot).Until(m.Time)
	if m.Revision != 0 {
		bases = bases.Where(func(s Entry) bool {
			return s.Through <= m.Revision && slices.ContainsFunc(c, func(e Entry) bool {
				return e.History == s.History && e.isData() && e.Through >= m.Revision
			})
		})
		if len(bases) == 0 {
			return nil, fmt.Errorf("no backup has revision %d: see shimctl backup list", m.Revision)
		}
	}
	if len(bases) == 0 {
		first := c.Of(Snapshot).Oldest()
		return nil, fmt.Errorf("that is before the oldest backup, from %s (revision %d)", Format(first.Time), first.Through)
	}
	for _, own := range []Catalog{bases.OfCluster(m.Current.Cluster()), bases.In(m.Current)} {
		if len(own) > 0 {
			bases = own
		}
	}
	h, err := all.choose(bases.Histories(), m)
	return bases.In(h).Snapshots(), err
}

// Format returns a local time in a form that ParseTime accepts. It rounds up, so that the result
// includes the moment.
func Format(t time.Time) string { return timespan.Moment(t) }

// ParseTime parses a time as an operator types it: how long ago, or a date and time. Without an
// offset, it is in now's time zone.
func ParseTime(text string, now time.Time) (time.Time, error) {
	text = strings.Join(strings.Fields(text), " ")
	t, ok := parseAgo(strings.TrimSuffix(text, " ago"), now)
	for _, layout := range []string{time.DateTime, "2006-01-02 15:04", "2006-01-02T15:04:05", "2006-01-02T15:04"} {
		for _, zone := range []string{"", "Z07:00", " -0700", " Z07:00"} {
			if !ok {
				var err error
				t, err = time.ParseInLocation(layout+zone, strings.Replace(text, " UTC", "Z", 1), now.Location())
				ok = err == nil
			}
		}
	}
	switch {
	case !ok:
		return t, fmt.Errorf(`%q is not a time: write "2026-12-26 14:05", or how long ago, such as 10m, 3h or 2d`, text)
	case t.After(now.Add(time.Second)): // Format rounds up
		return t, fmt.Errorf("%s is in the future: it is %s here", Format(t), Format(now))
	}
	return t, nil
}

func parseAgo(text string, now time.Time) (time.Time, bool) {
	days, inDays := strings.CutSuffix(text, "d")
	if inDays {
		text = days + "h"
	}
	d, err := time.ParseDuration(text)
	if inDays {
		d *= 24
	}
	return now.Add(-d.Abs()), err == nil && !(inDays && strings.ContainsAny(days, "hms"))
}
