package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// A short history has a few bursts of three faults, and the cluster recovers after each. Stale
// facts show only if a node restarts while it can't learn the other one's state. Independent faults
// rarely coincide like that, so each burst has a restart, a silence, and one fault of either or any
// other kind.

// burstsPerHistory lets a burst meet what earlier ones have left in the nodes' memory.
const burstsPerHistory = 4

var (
	restarts = []string{
		"short-wal", "short-wal", "crash-short-wal", "crash-short-wal", "crash-short-wal", "pages-beyond-wal",
		"kill-postgres", "failing-queries",
	}
	silences = []string{
		"hung-monitor", "hung-monitor", "freeze-postgres", "freeze", "power", "cut", "blocked-inbound", "late-answers",
	}
	complications = []string{
		"kill", "stop", "switchover", "pause", "one-way", "isolate", "slow-disk", "stalled-disk", "no-resources",
		"flaky-queries", "crash-backend", "bad-page", "renew", "restore", "replace", "corrupt-wal",
	}
)

// burst is three faults close together.
type burst struct {
	// witnessDown makes the cluster solo first, with a standby that still receives every write.
	witnessDown bool
	faults      []fault
}

// newBurst takes the share of bursts without a witness, and the primary's index.
func newBurst(r *rand.Rand, soloShare float64, primary int) burst {
	b := burst{witnessDown: r.Float64() < soloShare}
	add := func(kinds []string, node int, lasts time.Duration) {
		b.faults = append(b.faults, fault{kind: pick(r, kinds...), node: node, other: 1 - node, lasts: lasts})
	}
	about := func(choices ...time.Duration) time.Duration {
		d := pick(r, choices...)
		return d + upTo(r, d/2)
	}

	restarted := r.IntN(2)
	if b.witnessDown && r.IntN(4) > 0 { // nothing relies on the standby's WAL then
		restarted = primary
	}
	add(silences, 1-restarted, about(2*second, 10*second, 10*second, 35*second))
	add(restarts, restarted, about(ms, 200*ms, 2*second))
	add(slices.Concat(restarts, silences, complications), r.IntN(2), about(200*ms, 2*second, 10*second))

	for i := range b.faults {
		b.faults[i].at = upTo(r, pick(r, 0, 300*ms, second))
	}
	b.faults[1].at += pick(r, 0, 400*ms) // a position needs some writes to become stale
	b.faults[2].at += upTo(r, pick(r, 0, 3*second))
	return b
}

func (b burst) duration() (longest time.Duration) {
	for _, f := range b.faults {
		longest = max(longest, f.at+f.lasts)
	}
	return longest
}

// runShortHistory runs the bursts of a seed.
func runShortHistory(t *testing.T, seed uint64, inputs *coverage, sum *totals) {
	r := rand.New(rand.NewPCG(seed, 5))
	o := options{
		seed: seed, timing: defaultTiming, skew: 0.01, snapshotAfter: 256, remote: seed%3 == 1, small: seed%2 == 1,
		clientEvery: pick(r, 60*ms, 200*ms), catchUpTakes: pick(r, 0, 0, second, 10*second),
	}
	o.timing.RestartWait, o.timing.WitnessLostAfter = 5*second, 4*second
	soloShare := pick(r, 0, 0, 0.5, 1) // some bugs need two bursts in the same mode

	simulate(t, o, inputs, func(w *world) {
		w.poll = 50 * ms
		var slowestRepair time.Duration
		for range burstsPerHistory {
			b := newBurst(r, soloShare, slices.Index(w.machines, w.primary()))
			if b.witnessDown {
				w.say(faultLine, "the witness is down")
				off(w.w)
				w.await("the primary is solo", 20*second, w.solo)
			}
			w.sleep(second)

			w.add(b.faults...)
			checkAt := upTo(r, b.duration())
			w.sleep(checkAt)
			w.checkServesIfItCan()
			w.sleep(b.duration() - checkAt)

			slowestRepair = max(slowestRepair, w.awaitRepair())
			w.await("a write after the burst", time.Minute, w.writes())
		}
		sum.add(w, slowestRepair)
	})
}

func TestBurst_HasKnownFaults(t *testing.T) {
	for _, kind := range slices.Concat(restarts, silences, complications) {
		if machineFaults[kind] == nil && dataFaults[kind] == nil {
			t.Errorf("there is no fault %q", kind)
		}
	}
}
