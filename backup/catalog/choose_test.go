package catalog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// site is one destination, and the clusters that have written to it, in simulated time. It does with
// the catalog what the manager and a recovery do.
type site struct {
	*testing.T
	random *rand.Rand
	c      Catalog
	now    time.Time
	// skew is how far the uploader's clock is off.
	skew time.Duration

	history         History
	revision        int64
	epoch, forced   uint64
	clusters, names int
	// newest is the history that the operator has last chosen to continue. doubtful means that another
	// has writes which it lacks, and that nobody has given up.
	newest   History
	doubtful bool
}

func (s *site) put(h History, e Entry) {
	s.names++
	e.History, e.ID = h, fmt.Sprint(s.names)
	if e.Kind != Origin {
		e.Time = s.now.Add(s.skew)
	}
	s.c = append(s.c, e)
}

// begin starts a history with the data up to fork. Its revisions may be below its parent's if a clock is
// behind.
func (s *site) begin(cluster string, fork int64) {
	s.history = HistoryOf(cluster, s.random.Int64())
	s.revision += 1000
	for _, o := range s.c.MissingOrigins(s.history, s.forced, func(limit int64) int64 { return min(fork, limit) }) {
		s.put(s.history, o)
	}
	s.newest = s.history
}

func (s *site) snapshot() {
	s.put(s.history, Entry{Kind: Snapshot, Through: s.revision})
	s.put(s.history, Entry{Kind: Verified, After: s.revision, Through: s.revision})
}

func (s *site) write() {
	s.put(s.history, Entry{Kind: Changes, After: s.revision, Through: s.revision + 5})
	s.revision += 5
}

// recover checks the choice for new machines, and returns the history.
func (s *site) recover() (h History, asked bool) {
	bases, err := s.c.Bases(Moment{Now: s.now})
	if choice, ok := errors.AsType[*AmbiguousError](err); ok {
		if !s.doubtful || !slices.ContainsFunc(choice.Candidates, func(c Candidate) bool { return c.History == s.newest }) {
			s.Fatalf("the newest history is %s, and doubtful is %v: %v", s.newest, s.doubtful, err)
		}
		return s.newest, true
	}
	if err != nil || bases[0].History != s.newest || s.doubtful || s.c.In(s.newest).Chain().Last().Through != s.revision {
		s.Fatalf("got %v, %v; want revision %d of %s, and doubtful is %v", bases, err, s.revision, s.newest, s.doubtful)
	}
	return s.newest, false
}

func (s *site) step() {
	s.now = s.now.Add(time.Duration(s.random.Int64N(int64(time.Minute) << s.random.IntN(14))))
	switch s.random.IntN(24) {
	case 0, 1: // a clock jumps, or is corrected
		s.skew = time.Duration(s.random.IntN(3)-1) * time.Duration(s.random.IntN(100)) * day
	case 2: // a restore
		s.begin(s.history.Cluster(), s.revision-int64(s.random.IntN(20)))
		s.snapshot()
	case 3: // a forced promotion
		s.epoch++
		s.forced = s.epoch
		s.begin(s.history.Cluster(), s.revision-int64(s.random.IntN(10)))
		s.snapshot()
	case 4: // a restore that is replaced before anything is stored
		s.begin(s.history.Cluster(), s.revision)
		s.begin(s.history.Cluster(), s.revision)
		s.snapshot()
	case 5: // all machines are lost
		parent, _ := s.recover()
		cause, fork := Recovery, s.revision
		if s.random.IntN(4) == 0 {
			cause, fork, s.doubtful = Rollback, fork-1, true
		}
		origin := s.c.NewOrigin(cause, parent, fork)
		s.clusters, s.epoch, s.forced = s.clusters+1, 1, 0
		s.begin(fmt.Sprintf("%02x", s.clusters), 0)
		s.put(s.history, origin)
		s.snapshot()
	case 6, 7, 8, 9: // a night
		s.snapshot()
		expired := s.c.Expired(s.history, Policy{Hours: 2, Days: 2, Weeks: 1}, s.now.Add(s.skew))
		s.c = s.c.Where(func(e Entry) bool { return !slices.Contains(expired, e) })
	default: // a failover changes nothing here, and a rehearsal writes nothing
		s.write()
	}
}

// A recovery gets the newest stored writes without a question, unless an earlier one has left newer
// writes behind. Then it always asks.
func TestBases_RandomHistoriesNeverYieldOlderData(t *testing.T) {
	plain, asked := 0, 0
	for seed := range uint64(150) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := &site{T: t, random: rand.New(rand.NewPCG(seed, 51)), now: start, clusters: 1, epoch: 1}
			s.begin("01", 0)
			s.snapshot()
			for range 60 {
				s.step()
				if _, question := s.recover(); question {
					asked++
				} else {
					plain++
				}
			}
		})
	}
	if plain < 1000 || asked < 1000 {
		t.Errorf("only %d plain recoveries, and %d with a question", plain, asked)
	}
}

func TestBases_AsksWhatAncestryCannotTell(t *testing.T) {
	const h = time.Hour
	parent := period(old, 0, 5*h, 1)
	child := func(name History, cause Cause, fork int64) Catalog {
		o := parent.NewOrigin(cause, old, fork)
		o.History = name
		return append(period(name, 6*h, 9*h, 1000), o)
	}
	later, misdated := entry(old, Changes, 7*h, 101, 102), entry(old, Changes, 90*day, 50, 60)
	unreadable, _ := Parse(string(trial)+"/", 0)
	now := start.Add(10 * h)
	for name, tc := range map[string]struct {
		c    Catalog
		m    Moment
		want any // a history, or part of an error
	}{
		"a parent that kept writing": {append(child(young, Restore, 50), later), Moment{}, "which has later data"},
		"two recoveries of one parent": {
			slices.Concat(child(trial, Recovery, 101), child(HistoryOf("cc", 1), Recovery, 101)), Moment{}, "diverged"},
		"before the child began":      {child(young, Restore, 50), Moment{Time: start.Add(4 * h)}, old},
		"a false date without origin": {append(period(young, 6*h, 9*h, 1000), misdated), Moment{Now: now}, young},
		"this clock is behind":        {period(young, 6*h, 9*h, 1000), Moment{Now: start.Add(h)}, "in the future"},
		"an unreadable folder":        {Catalog{unreadable}, Moment{}, "can't be read"},
		"the same, by name":           {Catalog{unreadable}, Moment{History: string(old)}, old},
		"the same, from the cluster":  {Catalog{unreadable}, Moment{Current: old}, old},
	} {
		bases, err := slices.Concat(parent, tc.c).Bases(tc.m)
		if text, ok := tc.want.(string); ok && !strings.Contains(fmt.Sprint(err), text) ||
			!ok && (err != nil || bases[0].History != tc.want) {
			t.Errorf("%s: got %v, %v; want %v", name, bases, err, tc.want)
		}
	}
}

func TestExpired_KeepsLostWritesAndTheLastGoodDump(t *testing.T) {
	dump := func(at time.Duration, revision int64) Entry {
		e := entry(young, Database, at, 0, revision)
		e.Database = "shop"
		return e
	}
	loaded := func(d Entry, o Outcome) Entry {
		e := LoadedEntry(d, o, d.Time)
		e.History = young
		return e
	}
	good, between, bad := dump(2*day, 1001), dump(3*day, 1002), dump(4*day, 1003)
	for cause, kept := range map[Cause]bool{Force(3): true, Restore: false} {
		c := period(old, 0, time.Hour, 1)
		origin := c.NewOrigin(cause, old, 50)
		origin.History = young
		c = append(c, origin, good, between, bad, loaded(good, SchemaLoads), loaded(bad, FailsToLoad))
		for d := range int64(100) {
			at := time.Duration(d+1) * day
			c = append(c, entry(young, Snapshot, at, 0, 2000+d), entry(young, Verified, at, 2000+d, 2000+d),
				dump(at+5*day, 2000+d))
		}
		expired := c.Expired(young, Policy{1, 1, 1}, start.Add(200*day))
		if len(expired.In(old)) == 0 != kept || !slices.Contains(expired, between) ||
			slices.ContainsFunc(expired, func(e Entry) bool { return e == good || e == origin || e.Kind == Loaded }) {
			t.Errorf("after %s, these expire: %v", cause, expired.Where(func(e Entry) bool { return e.Through < 2000 }))
		}
	}
}

func TestDumpAt_FallsBackToTheRecoveredCluster(t *testing.T) {
	dump := entry(old, Database, time.Hour, 0, 10)
	dump.Database = "shop"
	c := append(period(old, 0, 5*time.Hour, 1), dump)
	origin := c.NewOrigin(Recovery, old, 101)
	origin.History = trial
	c = slices.Concat(c, period(trial, 6*time.Hour, 9*time.Hour, 1000), Catalog{origin})
	if got, err := c.DumpAt("shop", Moment{}); got != dump {
		t.Errorf("got %s, %v", got.Name(), err)
	}
}
