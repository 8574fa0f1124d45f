package liveness

import (
	"strings"
	"testing"
	"time"
)

func TestTracker_Verdict(t *testing.T) {
	const after, holdOff = 5 * time.Second, 30 * time.Second
	s := strings.Repeat
	up := s("h", 12)
	// One letter per second: heard, silent, unconfirmed by the witness, or frozen. r is a restart.
	for name, c := range map[string]struct {
		history      string
		silent, lost bool
	}{
		"healthy":                            {up, false, false},
		"a power cut":                        {up + "sssss", true, true},
		"not silent for long enough":         {up + "ssss", false, false},
		"a short cable pull":                 {up + "sssh", false, false},
		"a flapping cable":                   {up + s("sssh", 5) + "ss", false, false},
		"it has returned":                    {up + s("s", 20) + "h", false, false},
		"the witness is down":                {up + s("u", 60), true, false},
		"the witness misses one question":    {up + "ssusss", true, false},
		"and then confirms for long enough":  {up + "ssussssss", true, true},
		"a switch restarts":                  {up + s("u", 10) + s("s", 25), true, false},
		"and the server never returns":       {up + s("u", 10) + s("s", 30), true, true},
		"a switch forwards only briefly":     {up + s("u", 10) + "hh" + s("s", 20), true, false},
		"it fails after a switch's restart":  {up + s("u", 10) + up + "sssss", true, true},
		"it boots more slowly":               {s("s", 29), true, false},
		"it doesn't boot":                    {s("s", 30), true, true},
		"a restart during the silence":       {up + "sssr" + "ssssss", true, true},
		"a restart without the witness":      {up + "sssr" + "uuuu" + s("s", 20), true, false},
		"a restart during a hold-off":        {up + s("u", 10) + "r" + s("s", 20), true, false},
		"a restart soon after the boot":      {"sssr" + s("s", 20), true, false},
		"this process was frozen":            {up + s("f", 20) + "s", true, false},
		"frozen after the silence had begun": {up + "ss" + s("f", 20), true, false},
		"frozen, and no observation yet":     {up + s("f", 20), false, false},
	} {
		now := time.Unix(1e9, 0)
		tracker := New(now, false)
		for _, second := range c.history {
			switch now = now.Add(time.Second); second {
			case 'h':
				tracker.Heard(now, now)
			case 'r':
				tracker = New(now, tracker.Settled(holdOff, now))
			case 's', 'u':
				tracker.Silent(second == 's', now)
			}
		}
		v := tracker.Verdict(after, holdOff, now)
		if v.Silent != c.silent || v.Lost != c.lost || (v.Doubt != "") != (c.silent && !c.lost) {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

func TestTracker_ConfirmedNeedsAnUnbrokenSilence(t *testing.T) {
	ten := strings.Repeat("s", 10)

	// The letters are those of TestTracker_Verdict.
	for history, wantSeconds := range map[string]time.Duration{
		"h" + ten:           9,
		ten + "h":           0,
		ten + "hsss":        2,
		ten + "uu" + ten:    21,
		ten + "uuuuu" + ten: 9,
		ten + "fffff" + ten: 9,
		ten + "uuuuuu":      0,
		ten + "ffffff":      0,
	} {
		now := time.Unix(1e9, 0)
		tracker := New(now, true)
		for _, second := range history {
			switch now = now.Add(time.Second); second {
			case 'h':
				tracker.Heard(now, now)
			case 's', 'u':
				tracker.Silent(second == 's', now)
			}
		}

		if got := tracker.Verdict(time.Second, 0, now).Confirmed; got != wantSeconds*time.Second {
			t.Errorf("after %s: confirmed for %v, want %d s", history, got, int(wantSeconds))
		}
	}
}

func TestTracker_StallIsNoSilence(t *testing.T) {
	const after = 5 * time.Second
	s := strings.Repeat

	// One letter per half second: heard, silent, or frozen. w only wakes up, and observes nothing.
	for history, want := range map[string]bool{
		"h" + s("s", 10):                         true,
		"h" + s("f", 7) + s("s", 8):              false,
		"h" + s("f", 7) + s("s", 11):             true,
		"h" + s("s", 4) + s("f", 7) + "w":        false,
		"h" + s("s", 4) + s("f", 7) + s("s", 8):  false,
		"h" + s("s", 4) + s("f", 7) + s("s", 11): true,
		"h" + s("s", 10) + s("f", 7) + "w":       true,
		"h" + s("f", 7) + "hh" + s("s", 10):      true,
		"h" + s("ffsssss", 4):                    false,
		"h" + s("ffsssss", 5):                    true,
	} {
		now := time.Unix(1e9, 0)
		tracker := New(now, true)
		for _, step := range history {
			now = now.Add(time.Second / 2)
			switch step {
			case 'f':
				continue
			case 'h':
				tracker.Heard(now, now)
			case 's':
				tracker.Silent(true, now)
			}
			tracker.Running(now)
		}

		if v := tracker.Verdict(after, 0, now); v.Lost != want || v.Silent != want {
			t.Errorf("after %s: Verdict() = %+v; want silent and lost: %v", history, v, want)
		}
	}
}

// This server's own cable is pulled for a moment, and then the other machine falls silent.
func TestTracker_DoesNotBlameAWitnessThatAgrees(t *testing.T) {
	const after = 5 * time.Second
	now := time.Now()
	tracker := New(now, true)
	observe := func(confirmed bool, times int) Verdict {
		for range times {
			now = now.Add(500 * time.Millisecond)
			tracker.Running(now)
			tracker.Silent(confirmed, now)
		}
		return tracker.Verdict(after, time.Minute, now)
	}

	observe(false, 4)
	if v := observe(true, 7); !v.Silent || !v.Confirming || v.Lost {
		t.Errorf("Verdict() = %+v, want a silence that is being confirmed", v)
	}
	if v := observe(false, 1); v.Confirming || v.Lost {
		t.Errorf("Verdict() = %+v, want an unconfirmed silence", v)
	}
	if v := observe(true, 11); !v.Lost {
		t.Errorf("Verdict() = %+v, want a loss", v)
	}
}
