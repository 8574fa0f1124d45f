package catalog

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// months simulates what a cluster uploads and deletes. Its checks don't use the package's chains.
type months struct {
	*testing.T
	*rand.Rand
	policy   Policy
	c        Catalog
	history  History
	revision int64
	// skew is the clock's error. written has the real time of each object.
	now     time.Time
	skew    time.Duration
	written map[Entry]time.Time
	// sound is since when the clock has been right.
	sound, verified time.Time
}

func (s *months) add(k Kind, after int64) Entry {
	e := Entry{
		History: s.history, Kind: k, Time: s.now.Add(s.skew), After: after, Through: s.revision,
		ID: fmt.Sprint(len(s.written)),
	}
	if k == Database {
		e.Database = "shop"
	}
	s.c, s.written[e], s.now = append(s.c, e), s.now, s.now.Add(time.Second)
	return e
}

// restorable returns the revisions that can be restored. They are unique across histories.
func restorable(c Catalog) map[int64]bool {
	next, reached := map[int64]bool{}, map[int64]bool{}
	for _, e := range c {
		for r := e.After; e.Kind == Changes && r < e.Through; r++ {
			next[r] = true
		}
	}
	for _, e := range c {
		for r := e.Through; e.Kind == Snapshot && !reached[r]; r++ {
			if reached[r] = true; !next[r] {
				break
			}
		}
	}
	return reached
}

// configOf returns the configuration that was in effect for an object; the zero Entry if none was.
func configOf(c Catalog, e Entry) (config Entry) {
	for _, other := range c { // in the order of writing
		if other.Kind == Config && other.History == e.History && !other.Time.After(e.Time) {
			config = other
		}
	}
	return config
}

func (s *months) expire(base, config Entry) {
	before := slices.Clone(s.c)
	for _, e := range before.Expired(s.history, s.policy, s.now.Add(s.skew)) {
		if e.History.Cluster() != s.history.Cluster() {
			s.Fatalf("%s is another cluster's", e.Name())
		}
		s.c = slices.DeleteFunc(s.c, func(other Entry) bool { return other == e })
		if !e.isData() {
			continue
		}
		own := s.c.In(e.History)
		reached := restorable(own)
		for _, left := range own {
			if left.Kind == Changes && !reached[left.Through] {
				s.Fatalf("after deleting %s, the predecessor of %s seems missing", e.Name(), left.Name())
			}
		}
	}
	was, is := restorable(before), restorable(s.c)
	stays := func(e Entry, why string) {
		if e.Kind != "" && !slices.Contains(s.c, e) {
			s.Fatalf("at %v (skew %v), deleted %s: %s", s.now, s.skew, why, e.Name())
		}
	}
	stays(base, "the verified snapshot")
	stays(config, "the newest configuration")
	for r := base.Through; r <= s.revision; r++ {
		if !is[r] {
			s.Fatalf("revision %d of the verified chain is lost", r)
		}
	}
	window, trusted := time.Duration(s.policy.Hours)*time.Hour, s.skew == 0 && s.sound.Equal(start)
	if s.now.Sub(s.sound) < window {
		window -= 2 * time.Hour // a jump adds incomplete hours
	}
	for _, e := range before {
		if s.now.Sub(s.written[e]) > window {
			continue
		}
		for r := e.After + 1; e.Kind == Changes && r <= e.Through; r++ {
			if was[r] && !is[r] {
				s.Fatalf("at %v (skew %v), revision %d of %s is lost", s.now, s.skew, r, e.Name())
			}
		}
		if trusted && e.isData() {
			stays(configOf(before, e), "the configuration of a recent moment")
		}
	}
	if trusted {
		s.checkPeriods(before, stays)
	}
	if own := s.c.OfCluster(s.history.Cluster()); len(own.Of(Changes)) > 100 || len(own) > 200 {
		s.Fatalf("%d objects are kept, %d with changes", len(own), len(own.Of(Changes)))
	}
}

func (s *months) checkPeriods(before Catalog, stays func(Entry, string)) {
	for _, kind := range []Kind{Snapshot, Database} {
		for length, n := range map[time.Duration]int{day: s.policy.Days, week: s.policy.Weeks} {
			var last time.Time
			for _, e := range slices.Backward(before) {
				if slot := e.Time.Truncate(length); e.Kind == kind && e.History.Cluster() == s.history.Cluster() &&
					n > 0 && !slot.Equal(last) {
					last, n = slot, n-1
					stays(e, "the last of its day or week")
					if kind == Snapshot {
						stays(configOf(before, e), "a kept snapshot's configuration")
					}
				}
			}
		}
	}
}

func (s *months) run(jumps bool) {
	base, config := s.add(Snapshot, 0), s.add(Config, 0)
	for s.now.Sub(start) < 70*day {
		s.now = s.now.Add(time.Duration(20+s.IntN(100)) * time.Minute)
		after := s.revision
		s.revision += 1 + s.Int64N(3)
		switch n := s.IntN(400); {
		case n < 3: // an outage
			s.now = s.now.Add(time.Duration(s.IntN(200)) * time.Hour)
			base = s.add(Snapshot, 0)
			continue
		case n < 7: // a restore, on these machines or on new ones
			cluster := s.history.Cluster()
			if n == 3 {
				cluster += "a"
			}
			s.history = HistoryOf(cluster, s.revision)
			base, config = s.add(Snapshot, 0), s.add(Config, 0)
			continue
		case n < 20:
			config = s.add(Config, 0)
		case n < 30:
			s.add(Changes, after) // from the other node
		case n < 35 && jumps && s.skew == 0 && s.now.Sub(s.sound) > 2*day:
			s.skew = []time.Duration{-300 * day, -3 * day, -5 * time.Hour, 5 * time.Hour, 3 * day, 300 * day}[s.IntN(6)]
			s.sound = s.now
		case n < 60 && s.skew != 0:
			s.skew, s.sound = 0, s.now
		}
		s.add(Changes, after)
		if s.now.Sub(s.verified) > day || s.IntN(30) == 0 {
			s.verified = s.now
			s.add(Database, 0)
			s.add(Verified, base.Through)
			s.expire(base, config)
			base = s.add(Snapshot, 0)
		}
	}
}

func TestCatalog_ExpiredOverMonths(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			s := months{
				T: t, Rand: r, policy: Policy{Hours: 4 + r.IntN(21), Days: 1 + r.IntN(7), Weeks: 1 + r.IntN(4)},
				history: old, revision: 1, now: start, sound: start, written: map[Entry]time.Time{},
			}
			s.run(seed%4 != 0)
		})
	}
}

func TestCatalog_NothingExpiresWithoutVerification(t *testing.T) {
	c := Catalog{entry(old, Verified, 0, 1, 1)}
	for n := range int64(50) {
		c = append(c, entry(young, Snapshot, time.Duration(n)*day, 0, n+1))
	}
	if got := c.Expired(young, Policy{1, 1, 1}, start.Add(99*day)); len(got) > 0 {
		t.Errorf("expired %v", got)
	}
}

func TestCatalog_BackdatedSnapshotExpiresNothingRecent(t *testing.T) {
	c := Catalog{entry(old, Snapshot, 0, 0, 1)}
	for n := range int64(10) {
		c = append(c, entry(old, Changes, time.Duration(n+1)*time.Hour, n+1, n+2))
	}
	c = append(c, entry(old, Snapshot, -day, 0, 11), entry(old, Verified, 11*time.Hour, 11, 11))
	if got := c.Expired(old, Policy{5, 1, 1}, start.Add(12*time.Hour)); len(got) > 0 {
		t.Errorf("expired %v", got)
	}
}

func TestCatalog_SnapshotsOfOneRevisionExpire(t *testing.T) {
	var c Catalog
	for d := range time.Duration(30) {
		c = append(c, entry(old, Snapshot, d*day, 0, 1))
	}
	verified := c.Last()
	c = append(c, entry(old, Verified, 29*day+time.Minute, 1, 1))
	expired := c.Expired(old, Policy{1, 1, 1}, start.Add(30*day))
	if len(expired) != 27 || slices.Contains(expired, verified) {
		t.Errorf("%d of 30 expire: %v", len(expired), expired)
	}
}

func TestCatalog_SurplusDumpsLeaveWhatAnHourlyScheduleWould(t *testing.T) {
	for seed := range uint64(8) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := months{T: t, history: old, now: start, written: map[Entry]time.Time{}}
		var dumps, required Catalog
		for s.now.Sub(start) < 2*day {
			s.now = s.now.Add(time.Duration(5+r.IntN(10)) * time.Minute)
			s.revision++
			var mark int64
			if r.IntN(50) == 0 {
				mark = BeforeRestore
			}
			dump := s.add(Database, mark)
			if dump.IsUndo() {
				required = append(required, dump)
			}
			if r.IntN(50) == 0 { // shimctl backup now
				s.add(Snapshot, 0)
				required = append(required, dump)
			}
			if len(dumps) == 3 {
				s.c = append(s.c, LoadedEntry(dump, RowsLoad, s.now))
				required = append(required, dump)
			}
			if last := dumps.Newest(); last.Kind != "" && last.Time.UTC().Hour() != dump.Time.UTC().Hour() {
				required = append(required, last)
			}
			dumps = append(dumps, dump)

			surplus := s.c.SurplusDumps(old, "shop")
			s.c = s.c.Where(func(e Entry) bool { return !slices.Contains(surplus, e) })
		}

		required = append(required, dumps[len(dumps)-recentDumps:]...)
		for _, e := range dumps {
			if is, want := slices.Contains(s.c, e), slices.Contains(required, e); is != want {
				t.Errorf("seed %d: %s is kept: %t, want %t", seed, e.Name(), is, want)
			}
		}
	}
}
