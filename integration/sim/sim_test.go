package sim

import (
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// failuresFor is how much simulated time with failures one run of the tests goes through. `make
// soak` and `make sim` go through much more.
const failuresFor = 4 * time.Hour

// The same seeds each time, so that a failure is a change of the code, and another range of them
// with SIM_FROM. `make sim` looks elsewhere.
func TestHoursOfFailures(t *testing.T) {
	from := uint64(1_000_000)
	if s := os.Getenv("SIM_FROM"); s != "" {
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		from = n
	}
	hours := failuresFor
	if testing.Short() {
		hours /= 4
	}
	each := faultSpan + 10*time.Second
	want := uint64(hours/each) + 1
	total, bad := Explore(from, "", runtime.GOMAXPROCS(0), func(done uint64) bool { return done < want }, func(Total) {})
	if bad != nil {
		t.Fatalf("%s\n%s", bad.Bad, History{Seed: bad.Seed}.Explain())
	}
	if total.Time < hours {
		t.Errorf("%v simulated, not %v", total.Time, hours)
	}
	if total.Moves < total.Histories/4 || total.Returns == 0 {
		t.Errorf("%d moves to a new database, and %d returns to the former one", total.Moves, total.Returns)
	}
	if total.Acked < 1000 || total.Reads < 1000 || total.Epochs < total.Histories {
		t.Errorf("%d writes and %d reads answered in %d epochs of %d histories: they show nothing", total.Acked, total.Reads, total.Epochs, total.Histories)
	}
	t.Log(total)
}

func TestASeedReplaysExactly(t *testing.T) {
	for _, h := range []History{{Seed: 3}, {Seed: 7}, {Seed: 3, Keep: []int{1, 5, 9, 20}}} {
		first, second := h.Run(true), h.Run(true)
		if first.Steps != second.Steps || !slices.Equal(first.Trace, second.Trace) {
			t.Errorf("%s: two runs differ", h)
		}
		if quiet := h.Run(false); quiet.Steps != first.Steps || quiet.Bad != first.Bad || len(quiet.Trace) != 0 {
			t.Errorf("%s: it matters whether somebody looks", h)
		}
	}
	if a, b := (History{Seed: 3}).Run(true), (History{Seed: 4}).Run(true); slices.Equal(a.Trace, b.Trace) {
		t.Error("two seeds have one history")
	}
}

// A cluster that nobody disturbs does nothing once it is armed, whatever the rates of its clocks.
func TestAnArmedClusterIsQuiet(t *testing.T) {
	for seed := range uint64(8) {
		w := New(Options{Seed: seed, Skew: 0.15, Trace: true})
		if !w.Run(foundWithin, w.Armed) {
			t.Fatalf("seed %d: not armed within %v: %s\n%s", seed, foundWithin, w.bad, strings.Join(w.trace, "\n"))
		}
		w.Run(5*time.Second, nil)
		lines := len(w.trace)
		w.Run(5*time.Minute, nil)
		if got := w.trace[lines:]; len(got) > 0 || w.bad != "" {
			t.Errorf("seed %d: %s\n%s", seed, w.bad, strings.Join(got, "\n"))
		}
		if w.check.Acked < 100 {
			t.Errorf("seed %d: %d writes", seed, w.check.Acked)
		}
	}
}

// Every kind of failure and every step of the protocol that one may wait for comes, and comes to
// something.
func TestTheSchedulesHaveEveryFailure(t *testing.T) {
	kinds, on := map[Kind]int{}, map[string]int{}
	for seed := range uint64(128) {
		for _, f := range Schedule(seed, faultCount, faultSpan, seed%8 == 7, seed%4 == 3) {
			kinds[f.Kind]++
			on[f.On]++
		}
	}
	for _, k := range []Kind{Kill, KillMute, KillPostgres, CrashBackend, Power, Freeze, FreezePostgres, FreezeBoth, Suspend, Cut, OneWay, Isolate, Loss, SlowDisk, FullDisk, Replace, Alone, Wipe, Restore,
		Switchover, Stop, Pause, Force, Older, Raise, Move} {
		if kinds[k] < 10 {
			t.Errorf("%s: %d times", k, kinds[k])
		}
	}
	for _, c := range slices.Concat(cues, moveCues) {
		if on[c] < 10 {
			t.Errorf("at %s: %d times", c, on[c])
		}
	}
	// What they wait for does happen.
	text := ""
	for _, seed := range []uint64{15, 27, 40} { // 15 is a history of forced promotions and of moves
		text += strings.Join(History{Seed: seed}.Run(true).Trace, "\n")
	}
	for _, what := range []string{"propose pair", "propose solo", "propose promote", "hand-over", "clone", "rewind", "switchover", "its data are gone", "older copy",
		"begins anew", "has ended", "acknowledges commits itself", "forces its promotion", "ends in good order",
		"installs a snapshot", "enrolled anew", "go on alone", "stands still",
		"understands level 1", "raises the record's level", "recorded: migrate", "the new database is in its place", "removes the copy"} {
		if !strings.Contains(text, what) {
			t.Errorf("no %q in three histories", what)
		}
	}
}
