package raftwitness

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/memnet"
)

// slowness is a set of slow disks and a link to the witness.
type slowness struct {
	// disks has the names of the voters whose fsync is slow, one letter each.
	disks string
	fsync time.Duration
	link  memnet.FarLink
	// limit is how long an election and the two proposals of a takeover may take.
	limit time.Duration
}

const ms = time.Millisecond

// The limits leave 3 s of a failover to the agent and PostgreSQL. It may take 15 s, or 20 s if all
// disks are slow.
var withinReach = []slowness{
	{limit: 2 * time.Second},
	{disks: "w", fsync: 200 * ms, limit: 5 * time.Second},
	{disks: "w", fsync: 500 * ms, limit: 8 * time.Second},
	{disks: "ab", fsync: 500 * ms, limit: 8 * time.Second},
	{disks: "abw", fsync: 500 * ms, limit: 17 * time.Second},
	{link: memnet.FarLink{RoundTrip: 300 * ms, Loss: 0.02}, limit: 13 * time.Second},
}

// viaWitnessLimit is the same for the 30 s that a failover may take if the witness is elected first.
const viaWitnessLimit = 27 * time.Second

var beyondReach = []slowness{
	{disks: "w", fsync: 4 * time.Second, limit: 2 * time.Minute},
	{disks: "abw", fsync: 2 * time.Second, limit: 3 * time.Minute},
	{link: memnet.FarLink{RoundTrip: 600 * ms, Loss: 0.02}, limit: 30 * time.Second},
	{link: memnet.FarLink{RoundTrip: 900 * ms, Loss: 0}, limit: 30 * time.Second},
	{disks: "abw", fsync: 500 * ms, link: memnet.FarLink{RoundTrip: 300 * ms, Loss: 0.02}, limit: 30 * time.Second},
}

// sample returns the cases if KINESHIM_LONG is set, and otherwise only the hardest two within reach.
func sample(cases ...[]slowness) []slowness {
	if os.Getenv("KINESHIM_LONG") == "" {
		return withinReach[len(withinReach)-2:]
	}
	return slices.Concat(cases...)
}

// inSlowBubbles runs the test on a cluster that has just become slow, for each case and for
// BUBBLE_SEEDS seeds.
func inSlowBubbles(t *testing.T, cases []slowness, test func(*testing.T, *bubble, slowness)) {
	seeds, _ := strconv.Atoi(os.Getenv("BUBBLE_SEEDS"))
	for _, s := range cases {
		for seed := range uint64(max(1, seeds)) {
			name := fmt.Sprintf("fsync %v on %q, round trip %v, seed %d", s.fsync, s.disks, s.link.RoundTrip, seed)
			t.Run(name, func(t *testing.T) {
				inLedBubble(t, seed, func(t *testing.T, b *bubble) {
					for _, name := range s.disks {
						b.nodes[string(name)].disk.fsync.Store(int64(s.fsync))
					}
					b.net.SetFar("w", s.link)
					time.Sleep(3*time.Second + time.Duration(b.rng.Int64N(int64(time.Second))))
					test(t, b, s)
				})
			})
		}
	}
}

// change has the voter commit one command within the limit. Like the agent, it waits for the
// barrier, and retries after a timeout.
func (b *bubble) change(name string, limit time.Duration) {
	b.t.Helper()
	n := b.node(name)
	before, _ := n.Record()
	c := record.Command{Kind: record.Pause, Epoch: before.Epoch, By: name}
	if before.Paused {
		c.Kind = record.Resume
	}
	b.within(limit, name+" changes the record", func() bool {
		if r, _ := n.Record(); r.Paused != before.Paused {
			return true
		}
		if n.Status().Barrier {
			ctx, cancel := context.WithTimeout(b.t.Context(), 5*time.Second)
			defer cancel()
			_ = n.Propose(ctx, c) // the record shows the outcome
		}
		return false
	})
}

func (b *bubble) takesOver(name string, limit time.Duration) {
	b.t.Helper()
	began := time.Now()
	b.change(name, limit)
	b.change(name, limit)
	took := time.Since(began)
	if b.t.Logf("took %v, in term %d", took.Round(10*ms), b.node(name).Term()); took > limit {
		b.t.Errorf("the limit is %v", limit)
	}
}

func TestSlowVoters_FailoverFinishes(t *testing.T) {
	cases := slices.Concat(withinReach, beyondReach)
	if testing.Short() {
		cases = sample(cases)
	}

	inSlowBubbles(t, cases, func(t *testing.T, b *bubble, s slowness) {
		b.isolate("a")
		b.takesOver("b", s.limit)
	})
}

func TestSlowVoters_PrimaryContinuesWithoutStandby(t *testing.T) {
	inSlowBubbles(t, sample(withinReach, beyondReach), func(t *testing.T, b *bubble, s slowness) {
		b.isolate("b")
		b.takesOver("a", s.limit)
	})
}

func TestSlowVoters_NoFalseElectionOrAlarm(t *testing.T) {
	inSlowBubbles(t, sample(withinReach), func(t *testing.T, b *bubble, s slowness) {
		term := b.node("a").Term()
		for range 6 {
			b.propose()
			b.throughout(5*time.Second, "a has its lease, and both count on w", func() bool {
				return b.node("a").LeaseLeft() > 0 && b.node("a").Term() == term &&
					b.countsOn("a", "w") && b.countsOn("b", "w")
			})
		}
	})
}

func TestSlowVoters_HandOverNeedsOneAttempt(t *testing.T) {
	inSlowBubbles(t, sample(withinReach), func(t *testing.T, b *bubble, s slowness) {
		term := b.node("a").Term()
		if err := b.node("a").HandOver(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		if b.takesOver("b", s.limit); b.node("b").Term() != term+1 {
			t.Errorf("term %d became %d", term, b.node("b").Term())
		}
	})
}

// The primary has committed an entry with the witness alone, so only the witness can be elected.
func TestSlowVoters_WitnessWithLongerLogHandsOver(t *testing.T) {
	inSlowBubbles(t, sample(withinReach, beyondReach), func(t *testing.T, b *bubble, s slowness) {
		b.cut("a", "b")
		fsync := b.nodes["a"].disk.fsync.Swap(0) // or a may lose its leadership first
		b.change("a", s.limit)
		b.nodes["a"].disk.fsync.Store(fsync)
		b.isolate("a")
		want, _ := b.node("a").Record()
		began := time.Now()
		b.within(2*s.limit+5*time.Second, "b has the entry", func() bool {
			r, _ := b.node("b").Record()
			return r.Paused == want.Paused
		})
		b.takesOver("b", 2*s.limit)
		took := time.Since(began)
		if t.Logf("in all %v", took); slices.Contains(withinReach, s) && took > viaWitnessLimit {
			t.Errorf("the limit is %v", viaWitnessLimit)
		}
	})
}

func TestSlowVoters_ColdStartElectsADataNode(t *testing.T) {
	inSlowBubbles(t, sample(withinReach, beyondReach), func(t *testing.T, b *bubble, s slowness) {
		for _, name := range votertest.Names {
			b.stop(name, false, false)
		}
		for _, name := range votertest.Names {
			b.start(name)
		}
		t.Log(b.within(3*s.limit+3*time.Second, "a data node leads", func() bool {
			return b.node("a").Status().Barrier || b.node("b").Status().Barrier
		}))
	})
}

// A standby that may not take over gives its leadership to the witness to get it to the primary.
func TestWitness_PassesOfferedLeadershipToASlowPrimary(t *testing.T) {
	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		if err := b.node("a").HandOver(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		b.watch(time.Second)
		b.cut("a", "b")
		b.net.SetFar("a", memnet.FarLink{RoundTrip: 300 * ms})
		if err := b.node("b").HandOver(t.Context(), "w"); err != nil {
			t.Fatal(err)
		}
		b.within(5*time.Second, "a leads", func() bool { return b.node("a").Status().Barrier })
	})
}

// Random failures as in TestRealVotersInVirtualTime, while disks and links change their speed.
func TestSlowVoters_NeverTwoLeasesOrALostChange(t *testing.T) {
	seeds, _ := strconv.Atoi(os.Getenv("BUBBLE_SEEDS"))
	for seed := range uint64(max(1, seeds)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			dir := votertest.MemoryDir(t)
			synctest.Test(t, func(t *testing.T) {
				b := newBubble(t, seed, dir)
				for range 40 {
					name := votertest.Names[b.rng.IntN(3)]
					b.nodes[name].disk.fsync.Store(b.rng.Int64N(2) * b.rng.Int64N(int64(400*ms)))
					b.net.SetFar(name, memnet.FarLink{
						RoundTrip: time.Duration(b.rng.Int64N(2) * b.rng.Int64N(int64(200*ms))), Loss: 0.02,
					})
					if b.disturb(); b.rng.IntN(2) == 0 {
						b.heal()
					}
					b.propose()
					b.watch(time.Duration(b.rng.Int64N(int64(8 * bubblePromise))))
				}
				for _, name := range votertest.Names {
					b.nodes[name].disk.fsync.Store(0)
					b.net.SetFar(name, memnet.FarLink{})
				}
				b.run(0)
			})
		})
	}
}

func TestSlowVoters_IsolatedLeaderStillStepsDown(t *testing.T) {
	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		b.net.SetFar("w", memnet.FarLink{RoundTrip: 300 * ms})
		b.watch(3 * time.Second)
		// A leader waits for eight times a voter's latency. That is more than the round trip if the
		// last request had to open a connection.
		w, _ := b.node("a").peerByName("w")
		overdue := 8 * b.node("a").voter.Latency(w.ServerID)
		b.isolate("a")
		b.within(defaultPromise, "a loses its lease", func() bool { return b.node("a").LeaseLeft() == 0 })
		b.within(overdue+2*defaultPromise, "a steps down", func() bool { return !b.node("a").Status().Leader })
	})
}
