package restarts

import (
	"errors"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

// withWork simulates servers that need these actions, and have a window from 01:00 to 02:00.
func withWork(t *testing.T, node1, node2 Action, run func(*world)) {
	simulate(t, func(w *world) {
		w.put(WindowKey, []byte("daily 01:00-02:00 UTC"))
		for i, action := range []Action{node1, node2} {
			w.servers[i].work = Work{Action: action, Cures: []health.Code{healthcode.RestartNeeded}}
		}
		run(w)
	})
}

func (w *world) expectDeferral(want bool) {
	w.t.Helper()
	report := health.Report{w.servers[0].report[healthcode.WindowMissed]}
	if got := healthcode.AwaitsWindow(report, health.Fail(healthcode.RestartNeeded, "node1", nil)); got != want {
		w.t.Fatalf("the alarm is deferred: %t, want %t", got, want)
	}
}

func TestWindow_EachServerDoesOnlyItsOwnWork(t *testing.T) {
	for want, due := range map[string][2]Action{
		"":                            {},
		"node1 k3s":                   {K3s, ""},
		"node2 reboot":                {"", Reboot},
		"node2 kineshim node1 reboot": {Reboot, Kineshim},
	} {
		withWork(t, due[0], due[1], func(w *world) {
			w.run(59 * time.Minute)
			w.expect("")
			w.expectDeferral(true)

			w.run(2 * time.Hour)
			w.expect(want)
		})
	}
}

func TestWindow_WrongDiagnosisCostsOneRunAndAlarms(t *testing.T) {
	withWork(t, Kineshim, "", func(w *world) {
		w.servers[0].incurable = true
		w.run(90 * time.Minute)
		w.put(RequestKey, nil) // a restore
		w.run(time.Hour)

		w.expect("node1 kineshim", healthcode.WindowMissed)
		w.expectDeferral(false)
	})
}

func TestWindow_LateWorkWaitsQuietlyForTheNext(t *testing.T) {
	for arrives, earlier := range map[time.Duration]Action{90 * time.Minute: Kineshim, 118 * time.Minute: ""} {
		withWork(t, earlier, "", func(w *world) {
			w.run(arrives)
			w.actions, w.servers[0].work.Action = nil, Reboot
			w.run(22 * time.Hour)
			w.expect("")

			w.run(3 * time.Hour)
			w.expect("node1 reboot")
		})
	}
}

func TestWindow_MissedIsAnAlarmUntilTheNextRun(t *testing.T) {
	withWork(t, Kineshim, "", func(w *world) {
		w.problem = new(health.Fail(healthcode.FailoverPaused, "", nil).Say("paused"))
		w.run(2 * time.Hour)
		w.problem = nil
		w.run(time.Hour)

		w.expect("", healthcode.WindowMissed)
		missed, _ := w.servers[0].report[healthcode.WindowMissed].Params.(observed.MissedWindow)
		if missed.Prevented != "paused" {
			t.Errorf("the cause is missing: %+v", missed)
		}

		w.run(24 * time.Hour)
		w.expect("node1 kineshim")
	})
}

func TestWindow_NothingBeginsAfterItsEnd(t *testing.T) {
	withWork(t, Kineshim, "", func(w *world) {
		w.servers[1].busy = errors.New("a move")
		w.run(2 * time.Hour)
		w.servers[1].busy = nil
		w.run(time.Hour)
		w.expect("", healthcode.WindowMissed)
	})
}

func TestWindow_WaitsForABusyServerWhileItIsOpen(t *testing.T) {
	withWork(t, Kineshim, "", func(w *world) {
		w.put(WindowKey, []byte("daily 01:00-03:00 UTC"))
		w.servers[1].busy = errors.New("a move")
		w.run(150 * time.Minute)
		w.expect("")

		w.servers[1].busy = nil
		w.run(time.Hour)
		w.expect("node1 kineshim")
	})
}

func TestWindow_StoppedRunBlocksUntilCanceled(t *testing.T) {
	withWork(t, Kineshim, "", func(w *world) {
		w.servers[0].unstartable = errors.New("unknown key")
		w.run(90 * time.Minute)
		w.expectDeferral(false)

		w.servers[0].unstartable = nil
		w.run(25 * time.Hour)
		w.expect("", healthcode.RestartStopped, healthcode.WindowMissed)

		w.cancel()
		w.run(24 * time.Hour)
		w.expect("node1 kineshim")
	})
}

func TestWindow_SecondServerDecidesAgainBeforeItsTurn(t *testing.T) {
	withWork(t, Reboot, Reboot, func(w *world) {
		for !w.servers[1].isDown() {
			w.run(time.Second)
		}
		w.servers[0].work = Work{Withheld: "an exclusive pod has arrived"}
		w.run(2 * time.Hour)
		w.expect("node2 reboot")
	})
}
