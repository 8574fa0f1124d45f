package applications

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/observed"
)

func TestOffenders_RepeatsAreRefusedLonger(t *testing.T) {
	events := 0
	o := &offenders{record: func(health.Code, string) { events++ }}
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	expect := func(after time.Duration, disconnected, refused bool) {
		t.Helper()
		all := o.conditions("node1", now.Add(after))
		for i, want := range []bool{disconnected, refused} {
			if c := all[i]; c.Fails() != want || strings.Contains(fmt.Sprint(c.Params), "jobs") != want {
				t.Errorf("after %v: %+v; want it to fail: %t", after, c, want)
			}
		}
	}

	expect(0, false, false)
	for pid, seconds := range []time.Duration{0, 30, 60, 120, 240, 300, 300} {
		refusal, isNew := o.add("jobs", []int{pid}, observed.LockTable, now)
		if !isNew || refusal != seconds*time.Second {
			t.Errorf("offense %d: add() = %v, %t; want %d s", pid+1, refusal, isNew, seconds)
		}
		if _, isNew := o.add("jobs", []int{99, pid}, observed.LockTable, now); isNew {
			t.Error("a process that is still exiting counts as a repeat")
		}
		expect(refusal+time.Minute, true, pid > 0)
		now = now.Add(refusal)
	}
	if events != 1 {
		t.Errorf("one series has %d events", events)
	}

	expect(repeatWithin, true, false)
	expect(reportOffenseFor, false, false)
	if refusal, _ := o.add("jobs", []int{100}, observed.LockTable, now.Add(repeatWithin)); refusal != 0 || events != 2 {
		t.Errorf("a later offense is refused for %v, and makes %d events", refusal, events)
	}
}
