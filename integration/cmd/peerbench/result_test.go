package main

import (
	"testing"

	"kineshim/integration/benchmark"
)

func TestMedianOf_IgnoresAStallButNotAnError(t *testing.T) {
	run := func(rate, p99 float64) result { return result{OpsPerSec: rate, Latency: benchmark.Spread{P99: p99}} }
	runs := []result{run(300, 10), run(200, 900), run(100, 12)}

	if got := medianOf(runs); got.OpsPerSec != 200 || got.Latency.P99 != 12 {
		t.Errorf("medianOf() = %v; want 200 a second, and a p99 of 12 ms", got)
	}

	runs[0].Errors = 1
	if got := medianOf(runs); !got.void() {
		t.Errorf("medianOf() = %v; want a void result", got)
	}
}
