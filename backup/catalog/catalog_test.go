package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	start      = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	old, young = HistoryOf("aa", 1), HistoryOf("aa", -2)
	trial      = HistoryOf("bb", 3)
)

func entry(h History, k Kind, at time.Duration, after, through int64) Entry {
	return Entry{History: h, Kind: k, Time: start.Add(at), After: after, Through: through, ID: "abcdefgh"}
}

// period is a history with a snapshot at first, and changes for 100 revisions.
func period(h History, from, to time.Duration, first int64) Catalog {
	return Catalog{entry(h, Snapshot, from, 0, first), entry(h, Changes, to, first, first+100)}
}

func TestParse_AcceptsOnlyOwnNames(t *testing.T) {
	e := entry(young, Database, 1500*time.Millisecond, 0, 1798000000000000)
	e.Database, e.Size = "my_shop-2", 7
	const name = "aa-fffffffffffffffe/20261201T000001.500Z_database_0_1798000000000000_abcdefgh_my_shop-2.zst.age"
	if got, ok := Parse(name, 7); !ok || got != e {
		t.Errorf("got %+v, %v", got, ok)
	}
	for _, foreign := range []string{
		"kineshim-backup.json", "x/" + name, name + ".tmp", name + "\n", strings.Replace(name, "1201T", "1301T", 1),
		strings.Replace(name, "_0_", "_00_", 1), strings.Replace(name, "database", "notes", 1),
		strings.Replace(name, ".zst", " (copy).zst", 1), strings.Replace(name, "/", "/._", 1),
	} {
		if _, ok := Parse(foreign, 0); ok {
			t.Errorf("accepted %q", foreign)
		}
	}
}

func TestCatalog_ChainsWithOverlapsAndGaps(t *testing.T) {
	changes := func(after, through int64) Entry { return entry(old, Changes, 0, after, through) }
	c := Catalog{
		changes(12, 14), changes(5, 12), changes(14, 20), changes(12, 20), changes(18, 25), changes(30, 40),
		entry(old, Snapshot, 0, 0, 10), entry(old, Snapshot, time.Hour, 0, 2), entry(old, Config, 0, 0, 99),
	}
	if got, want := c.Chain(), (Catalog{c[6], c[1], c[3], c[4]}); !slices.Equal(got, want) {
		t.Errorf("chain %v, want %v", got, want)
	}
	if e, ok := c.Orphan(25); !ok || e != c[5] {
		t.Errorf("orphan %v, %v", e, ok)
	}
	c = append(c, entry(old, Snapshot, 0, 0, 33))
	if e, ok := c.Orphan(25); ok {
		t.Errorf("a snapshot leads to %v", e)
	}
	if got, want := c.Spans(), []Span{{c[7], c[7]}, {c[6], c[4]}, {c[9], c[5]}}; !slices.Equal(got, want) {
		t.Errorf("spans %v, want %v", got, want)
	}
}

func TestCatalog_BasesChoosesHistory(t *testing.T) {
	const h = time.Hour
	restored := slices.Concat(period(old, 0, 5*h, 1), period(young, 5*h, 9*h, 1000))
	running := slices.Concat(period(old, 0, 9*h, 1), period(trial, 5*h, 9*h, 1000))
	dead := slices.Concat(period(old, 0, 90*h, 1), period(trial, 5*h, 9*h, 1000))
	forced := slices.Concat(period(old, 0, 7*h, 1), period(young, 5*h, 9*h, 1000))
	for name, tc := range map[string]struct {
		c    Catalog
		m    Moment
		want any // a history, or part of an error
	}{
		"after a restore":           {restored, Moment{}, young},
		"before a restore":          {restored, Moment{Time: start.Add(4 * h), Current: young}, old},
		"revision before a restore": {restored, Moment{Revision: 50, Current: young}, old},
		"revision in no history":    {restored, Moment{Revision: 500}, "no backup has revision 500"},
		"too early":                 {restored, Moment{Time: start.Add(-1)}, "before the oldest backup"},
		"unknown history":           {restored, Moment{History: "cc"}, "no history"},
		"empty":                     {restored.Of(Changes), Moment{}, "has no backup"},
		"running trial":             {running, Moment{}, "--history"},
		"trial that has just begun": {running, Moment{Time: start.Add(5*h + time.Second)}, "--history"},
		"before a trial":            {running, Moment{Time: start.Add(4 * h)}, old},
		"trial, from the cluster":   {running, Moment{Current: old}, old},
		"trial, by name":            {running, Moment{History: "bb", Current: old}, trial},
		"dead trial":                {dead, Moment{}, old},
		"during a dead trial":       {dead, Moment{Time: start.Add(6 * h)}, "--history"},
		"both forced":               {forced, Moment{}, "--history"},
		"both forced, from one":     {forced, Moment{Current: young}, young},
	} {
		bases, err := tc.c.Bases(tc.m)
		if text, ok := tc.want.(string); ok && !strings.Contains(fmt.Sprint(err), text) ||
			!ok && (err != nil || bases[0].History != tc.want) {
			t.Errorf("%s: got %v, %v; want %v", name, bases, err, tc.want)
		}
	}
}

func TestCatalog_DumpsAndConfigsOfTheMoment(t *testing.T) {
	dump := func(h History, at time.Duration, revision int64) Entry {
		e := entry(h, Database, at, 0, revision)
		e.Database = "shop"
		return e
	}
	early, misdated, last := dump(old, time.Hour, 10), dump(old, 900*day, 20), dump(old, 3*time.Hour, 30)
	rival := dump(young, 6*time.Hour, 1010)
	c := slices.Concat(period(old, 0, 7*time.Hour, 1), period(young, 5*time.Hour, 9*time.Hour, 1000),
		Catalog{early, misdated, last, rival, entry(old, Config, 900*day, 0, 20), entry(old, Config, time.Hour, 0, 30)})
	for m, want := range map[Moment]Entry{
		{Time: start.Add(2 * time.Hour)}: early, {Revision: 15}: early, {History: string(old)}: last, {Current: young}: rival,
	} {
		if got, err := c.DumpAt("shop", m); err != nil || got != want {
			t.Errorf("%+v: got %s, %v; want %s", m, got.Name(), err, want.Name())
		}
	}
	if got, _ := c.ConfigAt(old, time.Time{}); got != c.Last() {
		t.Errorf("the newest configuration is %s", got.Name())
	}
}

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 12, 26, 15, 0, 0, 0, time.FixedZone("", 3600))
	for text, ago := range map[string]time.Duration{
		"10m": 10 * time.Minute, " 10m  ago": 10 * time.Minute, "-1h30m": 90 * time.Minute, "2d": 2 * day,
		"2026-12-26 14:05": 55 * time.Minute, "2026-12-26T14:05:30": 54*time.Minute + 30*time.Second,
		"2026-12-26 13:05 UTC": 55 * time.Minute, "2026-12-26T13:05:00Z": 55 * time.Minute,
		"2026-12-26 08:05:00 -0500": 55 * time.Minute, Format(now.Add(-day)): day,
	} {
		if got, err := ParseTime(text, now); err != nil || now.Sub(got) != ago {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "10", "d", "1h2d", "yesterday", "26.12.2026", "2026-12-26", "2026-12-26 15:01"} {
		if got, err := ParseTime(text, now); err == nil {
			t.Errorf("%q is %v", text, got)
		}
	}
}
