package loglimit

import (
	"fmt"
	"testing"
	"time"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func TestRepeatedReasonIsLoggedAtTheInterval(t *testing.T) {
	r := New(EveryMinute)
	for _, step := range []struct {
		after          time.Duration
		source, reason string
		want           Line
	}{
		{0, "a", "x", Line{true, "a", 0}},
		{time.Second, "a", "x", Line{}},
		{2 * time.Second, "a", "y", Line{true, "a", 0}},
		{3 * time.Second, "b", "x", Line{true, "b", 0}},
		{59 * time.Second, "a", "x", Line{}},
		{60 * time.Second, "a", "x", Line{true, "a", 2}},
		{61 * time.Second, "a", "x", Line{}},
		{200 * time.Second, "a", "x", Line{true, "a", 1}},
	} {
		if got := r.Allow(noon.Add(step.after), step.source, step.reason); got != step.want {
			t.Errorf("after %v, %s: %s: %+v, want %+v", step.after, step.source, step.reason, got, step.want)
		}
	}
}

func TestForgottenSourceIsLoggedAgain(t *testing.T) {
	r := New(Once)
	if !r.Allow(noon, "a", "x").Due || r.Allow(noon.AddDate(1, 0, 0), "a", "x").Due {
		t.Error("not logged exactly once")
	}
	r.Forget("a")
	if !r.Allow(noon.AddDate(1, 0, 0), "a", "x").Due {
		t.Error("not logged again after Forget")
	}
}

// A client that sends different text each time, from any number of addresses, must cause neither an
// unbounded number of lines nor unbounded memory.
func TestLimiter_FloodUsesLimitedLinesAndMemory(t *testing.T) {
	r, now, lines := New(EveryMinute), noon, 0
	for i := range 50 * maxSources {
		now = now.Add(time.Millisecond) // 13 s in all
		for j := range 2 * maxReasons {
			if r.Allow(now, fmt.Sprint("source ", i), fmt.Sprint("reason ", i, j)).Due {
				lines++
			}
		}
	}
	if most := maxSources*maxReasons + 1; lines > most {
		t.Errorf("%d lines in a minute, at most %d are wanted", lines, most)
	}
	if len(r.sources) > maxSources {
		t.Errorf("%d sources are remembered", len(r.sources))
	}
	for source, all := range r.sources {
		if len(all) > maxReasons {
			t.Fatalf("%d reasons of %s are remembered", len(all), source)
		}
	}
	line := r.Allow(now.Add(EveryMinute), "source new", "reason")
	if !line.Due || line.Source != "source new" {
		t.Errorf("when the flood is over: %+v", line)
	}
	if line := r.Allow(now.Add(EveryMinute), "source 0", "reason"); !line.Due {
		t.Error("a source of the flood is never logged again")
	}
}

func TestSourcesBeyondTheLimitShareOneLine(t *testing.T) {
	r := New(EveryMinute)
	for i := range maxSources {
		r.Allow(noon, fmt.Sprint(i), "x")
	}
	for i := range 3 {
		want := Line{Due: i == 0}
		if i == 0 {
			want.Source = OtherSources
		}
		if got := r.Allow(noon, fmt.Sprint("more ", i), "x"); got != want {
			t.Errorf("%d: %+v, want %+v", i, got, want)
		}
	}
	for i := range maxSources { // the remembered sources keep logging
		r.Allow(noon.Add(EveryMinute), fmt.Sprint(i), "x")
	}
	if got := r.Allow(noon.Add(EveryMinute+time.Second), "more", "x"); got != (Line{true, OtherSources, 2}) {
		t.Errorf("%+v", got)
	}
}
