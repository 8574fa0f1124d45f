package main

import (
	"fmt"
	"slices"
	"time"

	"kineshim/integration/benchmark"
)

// line is one operation with one number of workers, measured on all systems in turn.
type line struct {
	op      string
	workers int
	// keys is the number of keys that can be read and listed.
	keys int
	// rate is the writes per second of a line with watchers.
	rate int
}

func (l line) String() string {
	if l.rate > 0 {
		return fmt.Sprintf("%s, %d watchers, %d writes/s", l.op, l.workers, l.rate)
	}
	s := fmt.Sprintf("%s, %d workers", l.op, l.workers)
	if l.keys != listKeys {
		s += fmt.Sprintf(", %d keys", l.keys)
	}
	return s
}

// timing says how long the slices of a line are: so short that all systems see the same noise.
type timing struct {
	slices int
	// grace is for operations that are in flight when a slice ends.
	warm, window, grace time.Duration
	idle                time.Duration
}

var (
	quickTiming = timing{slices: 3, warm: 150 * time.Millisecond, window: 700 * time.Millisecond,
		grace: 2 * time.Second, idle: 8 * time.Second}
	// The long grace is for kine, which takes seconds for a page of a million keys.
	longTiming = timing{slices: 5, warm: 500 * time.Millisecond, window: 2 * time.Second, grace: 30 * time.Second,
		idle: time.Minute}
)

const (
	// quickBudget is the time of a quick run until the systems are stopped. Of its 6 minutes, the
	// rest is for builds and for stopping.
	quickBudget = 330 * time.Second
	// between is roughly the time between two slices, in which watches are opened and the last
	// operations finish.
	between = 250 * time.Millisecond
	// leastWindow is the fraction of the planned window below which a slice is meaningless.
	leastWindow = 0.2
)

// fit shortens the window so that this line and others after it fit into the remaining time. It
// returns false if there isn't enough time.
func (t timing) fit(left time.Duration, lines, systems int) (timing, bool) {
	planned := t.window
	t.window = min(planned, left/time.Duration(lines*systems*t.slices)-t.warm-between)
	return t, t.window >= time.Duration(leastWindow*float64(planned))
}

var (
	allWorkers  = []int{1, 16, 64, 256}
	manyWorkers = allWorkers[1:]
	// growth is how many keys the long run ends with.
	growth = []int{100_000, 1_000_000}
)

// linesOf are those of an operation, one for each number of workers.
func linesOf(op string, workers ...int) []line {
	var out []line
	for _, n := range workers {
		out = append(out, line{op: op, workers: n, keys: listKeys})
	}
	return out
}

func watchLines() []line {
	var out []line
	for _, op := range []string{opWatchSame, opWatchOther} {
		for _, rate := range []int{100, 1000} {
			out = append(out, line{op: op, workers: benchmark.Watchers, keys: listKeys, rate: rate})
		}
	}
	return out
}

// quickLines are those that the goals need, except a get through another server. Creates come
// first: their keys are deleted again. The hot key comes last: kine's watchers lag for a long time
// after it.
func quickLines() []line {
	return slices.Concat(linesOf(opCreate, allWorkers...), linesOf(opUpdate, manyWorkers...),
		linesOf(opDelete, manyWorkers...),
		linesOf(opGet, manyWorkers...), linesOf(opList500, 16), linesOf(opListAll, 4), linesOf(opCount, 64),
		linesOf(opCountFew, 64),
		watchLines(), linesOf(opHot, 64))
}

// slowFlushLines are for a slow disk, with as many writers as k3s has.
func slowFlushLines() []line { return linesOf(opCreate, 1, 4, 16, 64) }

// longLines are all lines.
func longLines() []line {
	var out []line
	for _, op := range []string{opCreate, opUpdate, opDelete, opGet, opList500, opListAll, opCount, opMixed} {
		out = append(out, linesOf(op, allWorkers...)...)
	}
	out = append(out, linesOf(opCreateOther, 1, 64)...)
	out = slices.Concat(out, linesOf(opCachedSame, 1, 16), linesOf(opCachedOther, 1, 16))
	out = slices.Concat(out, linesOf(opGetOther, 16), linesOf(opCountFew, 64), watchLines(), linesOf(opCreateIdle, 64),
		linesOf(opHot, allWorkers...))
	for _, keys := range growth {
		out = append(out, line{op: opCreate, workers: 64, keys: keys}, line{op: opGet, workers: 64, keys: keys},
			line{op: opList500, workers: 16, keys: keys}, line{op: opCount, workers: 16, keys: keys})
	}
	return out
}

// selected returns the lines with the operations, such as create, or create:64 for one number of
// workers and the first keys.
func selected(lines []line, ops []string) []line {
	return slices.DeleteFunc(lines, func(l line) bool {
		return !slices.Contains(ops, l.op) &&
			!(l.keys == listKeys && slices.Contains(ops, fmt.Sprintf("%s:%d", l.op, l.workers)))
	})
}
