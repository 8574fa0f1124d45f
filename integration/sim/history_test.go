package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/failover/decide"
	"kineshim/testkit/testenv"
)

const (
	// faultSpan is how long the faults of one history last, and faultCount about how many there are.
	faultSpan, faultCount = 2 * time.Minute, 40
	// livenessChecks is how often a history is interrupted for each kind of check.
	livenessChecks = 2
	// usualHistories is how many seeds run in make test-all.
	usualHistories = 8
	// progressEvery is the number of histories between two reports of make sim.
	progressEvery = 50
)

// totals sums up histories.
type totals struct {
	mu                                                   sync.Mutex // guards the fields below
	histories, writes, reads, failovers, serving, losses int
	epochs                                               uint64
	// copies counts the copies of the witness, exposures those that no server could refuse, and splits
	// those that have split the cluster.
	copies, exposures, splits int
	simulated, slowestRepair  time.Duration
}

func (t *totals) add(w *world, repair time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.histories++
	t.writes += w.check.writes
	t.reads += w.check.reads
	t.epochs += w.record().Epoch
	t.failovers += w.failovers
	t.serving += w.recoveries
	if w.copied != nil {
		t.copies++
	}
	if w.check.maySplit.Load() {
		t.exposures++
	} else {
		t.losses += w.check.losses
	}
	if w.check.split.keeper != nil {
		t.splits++
	}
	t.simulated += w.now()
	t.slowestRepair = max(t.slowestRepair, repair)
}

func (t *totals) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return fmt.Sprintf("%d histories, %.1f h simulated, %d epochs, %d writes, %d reads; %d armed primaries lost, "+
		"%d checks of availability under faults, %d permitted losses; %d copied witnesses, %d of them unrefusable, "+
		"%d splits; armed again after at most %v",
		t.histories, t.simulated.Hours(), t.epochs, t.writes, t.reads, t.failovers, t.serving, t.losses,
		t.copies, t.exposures, t.splits, t.slowestRepair.Round(ms))
}

// runHistory runs the faults of a seed, with liveness checks in between, and then lets them heal.
func runHistory(t *testing.T, seed uint64, inputs *coverage, sum *totals) {
	r := rand.New(rand.NewPCG(seed, 3))
	heartbeat := pick(r, 300*ms, 500*ms, 500*ms, second)
	o := options{
		seed: seed, skew: pick(r, 0, 0.01, 0.15), snapshotAfter: pick[uint64](r, 4, 8, 256),
		clientEvery: pick(r, 60*ms, 200*ms), upgraded: seed%2 == 1, // includes those that raise the level
		remote: seed%4 == 2, small: seed%3 == 0,
		timing: decide.Timing{
			Silence: heartbeat, ReplicationStall: 2 * heartbeat, WitnessLostAfter: 10 * second, RestartWait: 5 * second,
		},
	}
	simulate(t, o, inputs, func(w *world) {
		w.poll, w.replaceTakes = 50*ms, upTo(r, 3*second)
		w.add(newSchedule(seed, faultCount*pick(r, 1, 1, 1, 3), faultSpan)...)
		for range livenessChecks {
			for _, check := range []func(){w.checkArmedIsTrue, w.checkServesIfItCan} {
				w.sleep(faultSpan/(4*livenessChecks) + upTo(r, faultSpan/(2*livenessChecks)))
				check()
			}
		}
		repair := w.awaitRepair()
		w.await("a write in the end", time.Minute, w.writes())
		sum.add(w, repair)
	})
}

func envNumber(t *testing.T, name string, otherwise uint64) uint64 {
	if os.Getenv(name) == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(os.Getenv(name), 10, 64)
	if err != nil {
		t.Fatalf("%s must be a number: %v", name, err)
	}
	return n
}

// TestSimulation runs the scenarios and some random histories. Together they must set every field of
// decide.Input, and fire every rule.
func TestSimulation(t *testing.T) {
	inputs, sum := newCoverage(), new(totals)
	var ran atomic.Int32
	t.Run("scenario", func(t *testing.T) {
		for _, s := range scenarios() {
			t.Run(s.name, func(t *testing.T) {
				t.Parallel()
				ran.Add(1)
				s.simulate(t, envNumber(t, "SIM_SEED", 1), inputs)
			})
		}
	})
	t.Run("history", func(t *testing.T) {
		testenv.Slow(t, "simulates random histories")
		for seed := range uint64(usualHistories) {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				ran.Add(1)
				t.Run("short", func(t *testing.T) { runShortHistory(t, seed, inputs, sum) })
				t.Run("long", func(t *testing.T) { runHistory(t, seed, inputs, sum) })
				t.Run("honest", func(t *testing.T) { runHonestHistory(t, seed, inputs, sum) })
				t.Run("copied", func(t *testing.T) { runCopiedHistory(t, seed, inputs, sum) })
			})
		}
	})
	if t.Failed() || int(ran.Load()) < len(scenarios())+usualHistories { // -run has selected some
		return
	}
	t.Log(sum)
	if fields, rules := inputs.missing(); len(fields)+len(rules) > 0 {
		t.Errorf("never set in decide.Input: %v; rules that never fired: %v. Add a fault or a scenario", fields, rules)
	}
	if sum.failovers == 0 || sum.serving == 0 {
		t.Error("a liveness check never applied")
	}
}

// TestExplore is make sim: it runs one history after another, for SIM_MINUTES from the seed
// SIM_FROM, or repeats the seed SIM_SEED. Each seed has one history of each kind.
func TestExplore(t *testing.T) {
	minutes := envNumber(t, "SIM_MINUTES", 0)
	if minutes == 0 {
		t.Skip("a long search: run make sim")
	}
	var next atomic.Uint64
	next.Store(envNumber(t, "SIM_FROM", uint64(time.Now().UnixMilli())))
	repeated, sum := envNumber(t, "SIM_SEED", 0), new(totals)
	end := time.Now().Add(time.Duration(minutes) * time.Minute)
	var workers sync.WaitGroup
	var finished atomic.Uint64
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for time.Now().Before(end) && (!t.Failed() || os.Getenv("SIM_CONTINUE") != "") {
				seed := cmp.Or(repeated, next.Add(1)-1)
				t.Run(fmt.Sprint("SEED=", seed), func(t *testing.T) {
					t.Run("short", func(t *testing.T) { runShortHistory(t, seed, nil, sum) })
					t.Run("long", func(t *testing.T) { runHistory(t, seed, nil, sum) })
					t.Run("honest", func(t *testing.T) { runHonestHistory(t, seed, nil, sum) })
					t.Run("copied", func(t *testing.T) { runCopiedHistory(t, seed, nil, sum) })
				})
				if finished.Add(1)%progressEvery == 0 {
					fmt.Println(sum)
				}
			}
		})
	}
	workers.Wait()
	fmt.Println(sum)
}

func TestSchedule_DependsOnlyOnTheSeed(t *testing.T) {
	schedule := func(seed uint64) []fault { return newSchedule(seed, faultCount, faultSpan) }
	if !slices.Equal(schedule(3), schedule(3)) || slices.Equal(schedule(3), schedule(4)) {
		t.Error("a seed doesn't determine its faults")
	}
	kinds := map[string]int{}
	for seed := range uint64(128) {
		for _, f := range schedule(seed) {
			kinds[f.kind]++
		}
	}
	if len(kinds) != len(machineFaults)+len(dataFaults) {
		t.Errorf("the schedules have %d kinds of faults, not %d: %v", len(kinds), len(machineFaults)+len(dataFaults), kinds)
	}
}
