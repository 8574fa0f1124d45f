package monitoring

import (
	"math"
	"testing"
	"time"

	"kineshim/kineshim/native"
	"kineshim/status/statuspage"
)

func TestWritten_ComputesRates(t *testing.T) {
	now := time.Unix(1000, 0)
	before := written{at: now, revision: 100, commits: 10, seconds: 1}
	after := written{at: now.Add(10 * time.Second), revision: 150, commits: 30, seconds: 1.1, lag: 2}
	if got := after.since(before); got[0] != 5 || math.Abs(got[1]-5) > 1e-9 || got[2] != 2 {
		t.Errorf("%v, want 5 writes a second of 5 ms, and 2 s behind", got)
	}
	imported := written{at: after.at, revision: before.revision + native.RevisionJump}
	for why, got := range map[string]statuspage.Sample{
		"the revision before isn't known": after.since(written{at: now}), "data were imported": imported.since(before),
	} {
		if !math.IsNaN(got[0]) {
			t.Errorf("%v writes a second, and %s", got[0], why)
		}
	}
}
