package lab

import (
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
)

func TestVIPWatch_FindsLingeringAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		gate, on [2]float64 // seconds
		found    string
	}{
		"while the gate is open":            {[2]float64{1, 10}, [2]float64{1, 10}, ""},
		"until the lease expires":           {[2]float64{1, 10}, [2]float64{1, 13.9}, ""},
		"longer than the lease":             {[2]float64{1, 10}, [2]float64{1, 15.8}, "for longer than the lease"},
		"long before the gate opens":        {[2]float64{5, 10}, [2]float64{1, 10}, "for longer than the lease"},
		"a moment before the gate was seen": {[2]float64{2, 10}, [2]float64{1.5, 10}, ""},
		"a moment, long afterwards":         {[2]float64{1, 10}, [2]float64{20, 20.3}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w, began := newVIPWatch(&report{}), time.Now()
			for tick := range 300 {
				at := float64(tick) / 10
				now := began.Add(time.Duration(tick) * 100 * time.Millisecond)
				in := func(s [2]float64) bool { return s[0] <= at && at <= s[1] }
				w.add(fact{node: cluster.A}, now, now, in(c.gate))
				w.add(fact{cluster.A, VIPs[0]}, now, now, in(c.on))
			}
			found := strings.Join(w.check(), "; ")
			if c.found == "" && found != "" || !strings.Contains(found, c.found) {
				t.Errorf("found %q, want %q", found, c.found)
			}
		})
	}
}

func TestVIPWatch_FailsIfNothingWasSeen(t *testing.T) {
	if found := newVIPWatch(&report{}).check(); len(found) == 0 {
		t.Error("a watch that has seen no address found nothing wrong")
	}
}

func TestVIPWatch_ReportsHolder(t *testing.T) {
	logged := &report{}
	w, now := newVIPWatch(logged), time.Now()
	for _, vip := range VIPs {
		w.add(fact{cluster.A, vip}, now, now, true)
	}
	if problem := w.problem(cluster.A); problem != "" {
		t.Error(problem)
	}
	w.add(fact{cluster.B, VIPs[0]}, now, now, true)
	if w.problem(cluster.A) == "" || w.problem(cluster.B) == "" {
		t.Error("an address on both hosts isn't reported")
	}
	if n := len(logged.events); n != 3 || logged.events[2].text != "b has 10.77.0.100: true" {
		t.Errorf("logged: %v", logged.events)
	}
}

func TestVIPWatch_OnlyASoloPrimaryResumesWithAnOpenGate(t *testing.T) {
	for _, c := range []struct {
		solo, replaced bool
		holds          time.Duration
		wrong          bool
	}{
		{solo: true, holds: 2 * time.Second},
		{solo: true, holds: 7 * time.Second, wrong: true},
		{solo: true, replaced: true, holds: 2 * time.Second, wrong: true},
		{holds: 2 * time.Second, wrong: true},
	} {
		w := newVIPWatch(new(report))
		frozen := time.Now()
		thawed := frozen.Add(time.Minute)
		w.add(fact{node: cluster.A}, frozen, frozen, true)
		w.add(fact{cluster.A, VIPs[0]}, frozen, frozen, true)
		w.setServesSolo(cluster.A, c.solo)

		w.add(fact{cluster.A, VIPs[0]}, thawed, thawed, false)
		w.add(fact{node: cluster.B}, thawed, thawed, c.replaced)
		w.add(fact{cluster.B, VIPs[0]}, thawed, thawed, c.replaced)

		w.noteThaw(cluster.A, thawed)
		w.add(fact{cluster.A, VIPs[0]}, thawed, thawed.Add(c.holds), true)
		if found := w.check(); (len(found) > 0) != c.wrong {
			t.Errorf("%+v: check() = %q", c, found)
		}
	}
}
