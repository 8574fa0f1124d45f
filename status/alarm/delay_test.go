package alarm

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// afterOutage returns a cluster that has been armed for 40 s, after an outage with a restore that
// was just too short for a not_armed alarm.
func afterOutage(t *testing.T) *world {
	w := newWorld(t, "abw")
	w.pass(time.Minute)
	w.armed = false
	w.observe(4*time.Minute+40*time.Second, down(healthcode.PodsWaiting, "shop/db"))

	restored := health.Pass(healthcode.PodsPinned, "")
	restored = restored.With(healthcode.Restores,
		[]healthcode.Restore{{Claim: "shop/data", At: w.now.Add(-time.Minute), BackupAt: anyTime}})
	w.armed = true
	w.observe(40*time.Second, restored)
	w.expect("a workloads wrong", "a workloads well")
	return w
}

// flap disarms failover for a minute, and arms it for 30 s, several times.
func (w *world) flap(times int) {
	for range times {
		w.armed = false
		w.pass(time.Minute)
		w.armed = true
		w.pass(30 * time.Second)
	}
}

func (w *world) expectNotArmedSince(want time.Time) {
	w.t.Helper()
	w.expect("a not_armed wrong")
	if got := w.last().Since; !got.Equal(want) {
		w.t.Errorf("since %v, want %v", got, want)
	}
}

func TestDelay_ReportedOutageCountsOnce(t *testing.T) {
	w := afterOutage(t)
	began := w.now
	w.armed = false
	w.pass(4*time.Minute + 50*time.Second)
	w.expect()

	w.pass(20 * time.Second)
	w.expectNotArmedSince(began)

	w.armed = true
	w.pass(2 * time.Minute)
	w.expect("a not_armed well")
	if got := w.last(); got.Act || strings.Contains(got.Text, "shop/data") {
		t.Errorf("closing message = %q, want no restore and no action", got.Text)
	}
}

func TestDelay_FlappingAlarmsWithItsRealStart(t *testing.T) {
	for _, w := range []*world{newWorld(t, "abw"), afterOutage(t)} {
		began := w.now
		w.flap(6)
		w.expectNotArmedSince(began)
	}
}

func TestDelay_ChangedSettingsKeepTheRealStart(t *testing.T) {
	w := newWorld(t, "a")
	began := w.now
	w.armed = false
	w.pass(2 * time.Minute)

	a := w.members["a"]
	collector := a.collector
	a.start(a.cfg.File)
	a.collector = collector

	w.flap(6)
	w.expectNotArmedSince(began)
}

func TestDelay_OutageDoesNotPostponeOtherTime(t *testing.T) {
	for name, after := range map[string]func(*world){
		"a lasting fault":  func(w *world) { w.observe(70 * time.Second) },
		"a flapping fault": func(w *world) { w.observed, w.armed = nil, true; w.pass(30 * time.Second); w.flap(2) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "a")
			began := w.now
			w.armed = false
			w.pass(3 * time.Minute)
			w.observe(time.Minute, down(healthcode.PodsWaiting, "shop/db"))
			after(w)

			w.expect("a workloads wrong", "a workloads well", "a not_armed wrong")
			if got := w.last().Since; !got.Equal(began) {
				t.Errorf("since %v, want %v", got, began)
			}
		})
	}
}
