package catalog

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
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
}

// ErrEmpty means that a destination has nothing to restore.
var ErrEmpty = errors.New("the destination has no backup: check the bucket and the path")

// Bases returns the snapshots from which the moment can be replayed, the nearest first. They are of
// one history.
func (c Catalog) Bases(m Moment) (Catalog, error) {
	if len(c.Of(Snapshot)) == 0 {
		return nil, ErrEmpty
	}
	c = c.Where(func(e Entry) bool { return strings.HasPrefix(string(e.History), m.History) })
	if len(c.Of(Snapshot)) == 0 {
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
	h, err := c.choose(bases.Histories(), m)
	return bases.In(h).Snapshots(), err
}

// DumpAt returns a database's last dump before the moment.
func (c Catalog) DumpAt(database string, m Moment) (Entry, error) {
	bases, err := c.Bases(m)
	if err != nil {
		return Entry{}, err
	}
	dumps := c.OfCluster(bases[0].History.Cluster()).Dumps(database).Until(m.Time).Where(func(e Entry) bool {
		return m.Revision == 0 || e.Through <= m.Revision
	})
	if own := dumps.In(bases[0].History); len(own) > 0 {
		dumps = own
	}
	if len(dumps) == 0 {
		return Entry{}, fmt.Errorf("the backup has no dump of the database %q from that time: see shimctl backup list",
			database)
	}
	return dumps.Latest(), nil
}

// clockSkew is how far the clocks of two histories' writers may differ.
const clockSkew = time.Minute

// choose returns the history that was being written at the moment. Normally that is the last to
// begin. But an older one may have continued: after a trial restore, or when both servers were
// forced to serve alone.
func (c Catalog) choose(candidates []History, m Moment) (History, error) {
	data := c.Where(Entry.isData)
	end := func(h History) time.Time {
		if last := data.In(h).Newest().Time; m.Time.IsZero() || last.Before(m.Time) {
			return last
		}
		return m.Time
	}
	youngest := candidates[len(candidates)-1]
	replaced := data.In(youngest).Of(Snapshot).Oldest().Time.Add(clockSkew)
	rivals := slices.DeleteFunc(candidates, func(h History) bool {
		return h != youngest && data.In(h).Newest().Time.Before(replaced)
	})
	outlasts := func(h History) bool { return end(rivals[0]).Sub(end(h)) > day }
	if !slices.ContainsFunc(rivals[1:], func(h History) bool { return !outlasts(h) }) {
		return rivals[0], nil
	}
	var list strings.Builder
	for _, h := range rivals {
		fmt.Fprintf(&list, "\n  %s  %s to %s", h, Format(data.In(h).Oldest().Time), Format(data.In(h).Newest().Time))
	}
	return "", fmt.Errorf("several histories were written at the same time; choose one with --history:%s", &list)
}

// Format returns a local time in a form that ParseTime accepts. It rounds up, so that the result
// includes the moment.
func Format(t time.Time) string {
	return t.Add(time.Second - 1).Truncate(time.Second).Local().Format(time.DateTime + " -0700")
}

// FormatSize returns a number of bytes for an operator.
func FormatSize(bytes int64) string {
	if bytes < 1e6 {
		return fmt.Sprintf("%d kB", (bytes+999)/1000)
	}
	return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
}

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
