package sim

import (
	"testing"
	"time"
)

func (w *world) slowAllDisks() {
	for _, m := range w.machines {
		m.slowDisk(500 * ms)
	}
	w.sleep(5 * second)
	w.require(w.paired(), "not paired")
}

// These are the limits in docs/start/requirements.md.
func TestSlowDisks_FailoverKeepsItsLimits(t *testing.T) {
	for _, s := range []scenario{
		{"the standby is elected", func(w *world) {
			w.slowAllDisks()
			off(w.a)
			w.b.takesOver(20 * second)
		}},
		{"the witness is elected first", func(w *world) {
			w.a.setPaused(true, 5*second)
			w.slowAllDisks()
			// The primary sends an entry once it has stored it, which takes a second.
			time.AfterFunc(900*ms, func() { w.cutBetween(w.a, w.b) })
			time.AfterFunc(1100*ms, func() { off(w.a) })
			w.a.setPaused(false, 1200*ms)
			w.sleep(2500 * ms)
			w.require(w.b.newestRecord().Paused && !w.w.newestRecord().Paused, "the witness's log is not longer")
			w.b.takesOver(27 * second)
		}},
	} {
		t.Run(s.name, func(t *testing.T) { s.simulate(t, 1, newCoverage()) })
	}
}
