package nemesis

import (
	"math/rand/v2"
	"slices"
	"time"

	"kineshim/integration/lab"
)

const (
	// faultsAtMost limits the faults in a burst.
	faultsAtMost = 4
	// atOnce is how many failures may overlap. Two may make the datastore unavailable, but must not
	// lose an acknowledged write.
	atOnce = 2
	// gapAtMost is the longest time between the beginnings of two faults, unless the second has to
	// wait for an earlier one to end.
	gapAtMost = 3500 * time.Millisecond
	// shortest is the least time before a fault is undone.
	shortest = 200 * time.Millisecond
	// beyondWitness exceeds the 10 s of silence after which the cluster stops counting on its
	// witness. One in longOneOf faults that may last long is drawn to exceed it.
	beyondWitness = 11 * time.Second
	longOneOf     = 20
)

// Draw returns the n-th burst of a seed, counted from 1. It depends on nothing else.
func Draw(seed, n uint64) Burst {
	rnd := rand.New(rand.NewPCG(seed, n))
	var out Burst
	at := time.Duration(0)
	for range []int{1, 1, 2, 2, 2, 3, 3, 3, faultsAtMost}[rnd.IntN(9)] {
		b := drawFault(rnd)
		b.At = at
		for under(out, b.At) >= atOnce {
			b.At = nextEnd(out, b.At)
		}
		out = append(out, b)
		at = b.At + fraction(rnd, gapAtMost)
	}
	return out
}

// truncatesEvery is the number of drawn bursts after which one from DrawTruncation follows.
const truncatesEvery = 6

// DrawTruncation returns a burst in which one server loses the end of its WAL. The other one may
// fail too, but returns within the wait after a restart, so no write may be lost. The usual bursts
// don't have this fault, because the manual permits a loss in some of their combinations.
func DrawTruncation(seed, n uint64) Burst {
	rnd := rand.New(rand.NewPCG(^seed, n))
	lasts := func() time.Duration { return shortest + fraction(rnd, longer) }

	target := dataHosts[rnd.IntN(len(dataHosts))]
	burst := Burst{{Kind: lab.TruncateWAL, Target: target, For: lasts()}}
	if rnd.IntN(4) == 0 {
		return burst
	}

	other := Fault{Kind: []string{"power-cut", "kill-node"}[rnd.IntN(2)], Target: primary, For: lasts()}
	if target == primary {
		other.Target = standby
	}
	return append(burst, other)
}

// fraction returns a time up to the longest. Half of them are in the first quarter, so that
// failures often overlap at their start.
func fraction(rnd *rand.Rand, longest time.Duration) time.Duration {
	f := rnd.Float64()
	return hundredth(time.Duration(f * f * float64(longest)))
}

// hundredth rounds to what a plan's text can express.
func hundredth(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }

func drawFault(rnd *rand.Rand) Fault {
	total := 0
	for _, k := range kinds {
		total += k.weight
	}
	left := rnd.IntN(total)
	k := kinds[slices.IndexFunc(kinds, func(k kind) bool {
		left -= k.weight
		return left < 0
	})]
	b := Fault{Kind: k.name}
	if len(k.targets) > 0 {
		b.Target = k.targets[rnd.IntN(len(k.targets))]
	}
	if k.longest > 0 {
		b.For = shortest + hundredth(time.Duration(rnd.Float64()*float64(k.longest-shortest)))
		if k.longest >= longer && rnd.IntN(longOneOf) == 0 {
			b.For = beyondWitness + fraction(rnd, short)
		}
	}
	return b
}

// under counts the faults that are active at an instant.
func under(burst Burst, at time.Duration) int {
	n := 0
	for _, b := range burst {
		if b.At <= at && at < b.At+b.For {
			n++
		}
	}
	return n
}

// nextEnd returns when the next fault that is active at an instant ends.
func nextEnd(burst Burst, at time.Duration) time.Duration {
	next := time.Duration(-1)
	for _, b := range burst {
		if end := b.At + b.For; end > at && (next < 0 || end < next) {
			next = end
		}
	}
	return next
}

// kind is a kind of fault as it is drawn.
type kind struct {
	name string
	// targets are drawn from; one that is listed twice is drawn twice as often. None: the kind
	// needs no target.
	targets []string
	// weight is how often it is drawn, relative to others.
	weight int
	// longest is how long it lasts at most when drawn; 0 means that it is over at once.
	longest time.Duration
}

// The primary is hit more often, because that causes failovers.
var (
	dataHosts = []string{primary, primary, standby}
	allHosts  = []string{primary, primary, standby, witness}
	manyHosts = []string{primary, primary, primary, standby, standby, witness, everything, bothData}
	links     = []string{"primary-standby", "primary-standby", "primary-witness", "standby-witness", "primary>standby",
		"standby>primary",
		"primary>witness", "witness>primary", "standby>witness", "witness>standby"}
	onPrimary    = []string{primary}
	onStandby    = []string{standby}
	sometimesAll = []string{primary, primary, standby, witness, everything}
)

// Words for hosts, besides the nodes' own names, and for two kinds. Package lab doesn't know flap.
const (
	flap       = "flap"
	switchover = "switchover"
	primary    = "primary"
	standby    = "standby"
	witness    = "witness"
	everything = "all"
	bothData   = "data"
)

const (
	short  = 4 * time.Second
	longer = 6 * time.Second
	// brief is for faults that only matter while something else happens.
	brief = 2500 * time.Millisecond
)

// kinds are all kinds that can be drawn.
var kinds = []kind{
	{"kill", allHosts, 10, short},
	{"kill-node", dataHosts, 14, short},
	{"kill-group", dataHosts, 4, short},
	{"kill-postmaster", dataHosts, 8, 0},
	{"kill-backend", dataHosts, 4, 0},
	{"kill-walsender", onPrimary, 2, 0},
	{"kill-walreceiver", onStandby, 2, 0},
	{"kill-checkpointer", dataHosts, 2, 0},
	{"kill-deathwatch", dataHosts, 3, 0},
	{"freeze-deathwatch", dataHosts, 3, longer},
	{"freeze", allHosts, 10, longer},
	{"freeze-node", manyHosts, 10, longer},
	{"freeze-postgres", dataHosts, 4, short},
	{"freeze-postmaster", dataHosts, 3, longer},
	{"freeze-walsender", onPrimary, 2, short},
	{"freeze-walreceiver", onStandby, 2, short},
	{"freeze-checkpointer", dataHosts, 2, longer},
	{"freeze-walwriter", onPrimary, 1, short},
	{"freeze-startup", onStandby, 2, short},
	{"power-cut", manyHosts, 18, short},
	{"stop", allHosts, 10, short},
	{"cut", links, 10, longer},
	{"isolate", sometimesAll, 8, longer},
	{"interface-down", allHosts, 3, longer},
	{"unplug", sometimesAll, 4, longer},
	{flap, allHosts, 3, longer},
	{"lose-packets", links, 4, longer},
	{"disk-full", allHosts, 3, longer},
	{"disk-nearly-full", dataHosts, 3, longer},
	{"disk-read-only", allHosts, 5, longer},
	{"disk-broken", dataHosts, 5, longer},
	{"wipe", dataHosts, 5, brief},
	{switchover, onStandby, 28, 0},
	{"pause", nil, 2, longer},
	{"reload", dataHosts, 2, 0},
}
