package main

import (
	"kineshim/integration/benchmark"
	"kineshim/integration/harness/watchcheck"
)

// times are the limits for the time until the next write through the surviving node, in
// milliseconds.
var times = map[string]struct{ p50, aim, p99 float64 }{
	"kill-postgres": {500, 250, 1000},
	"kill-group":    {900, 400, 1500},
	"kill-node":     {900, 400, 1500},
	"silent":        {1200, 800, 2500},
}

// goals returns the goals for a kind of fault.
func (s summary) goals(k kind) []benchmark.Goal {
	survivor := s.Clients[clientSurvivor]
	longest, failed := 0.0, 0.0
	for _, c := range s.Clients {
		longest = max(longest, c[longestRequest].Max)
		failed += c[readErrors].Max + c[writeErrors].Max
	}
	const longestWait = "longest wait of any request of any client"
	var out []benchmark.Goal
	if t, ok := times[s.Kind]; ok {
		out = append(out,
			benchmark.Goal{What: "until the next write, p50", Unit: " ms", Value: survivor[nextWrite].P50,
				Least: t.p50, Aim: t.aim},
			benchmark.Goal{What: "until the next write, p99", Unit: " ms", Value: survivor[nextWrite].P99,
				Least: t.p99, Aim: t.p99})
		if k.lives { // its own clients resume as soon as the others
			out = append(out, benchmark.Goal{What: longestWait, Unit: " ms", Value: longest, Least: t.p99, Aim: t.p99})
		}
	}
	if s.Flushes > 0 {
		out = append(out, benchmark.Goal{What: "flushes of the new primary, p50", Value: s.Flushes, Least: 100, Aim: 65})
	}
	if k.planned {
		out = append(out,
			benchmark.Goal{What: longestWait, Unit: " ms", Value: longest, Least: 300, Aim: 100},
			benchmark.Goal{What: "errors of all clients, most in a round", Value: failed})
	} else {
		out = append(out,
			benchmark.Goal{What: "read errors on the node that is left, most in a round", Value: survivor[readErrors].Max},
			benchmark.Goal{What: "write errors there beyond the writes in flight, most in a round",
				Value: survivor[beyondFlight].Max})
	}
	out = append(out,
		benchmark.Goal{What: "cached GET after the next write, max", Unit: " ms", Value: s.CachedGet.Max,
			Least: 300, Aim: 300},
		benchmark.Goal{What: "watches broken off", Value: float64(brokenOff(s.Watches))},
		benchmark.Goal{What: "guarantees violated, such as acknowledged writes lost", Value: float64(s.Violations)})
	for i := range out {
		out[i].What = s.Kind + ": " + out[i].What
	}
	return out
}

// brokenOff counts the watches that a running server has closed.
func brokenOff(all map[string]watchResult) int {
	n := 0
	for _, w := range all {
		n += w.Violations[watchcheck.Broken]
	}
	return n
}
