package restarts

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func withApplications(t *testing.T, run func(*world)) {
	simulate(t, func(w *world) {
		w.deploy()
		run(w)
	})
}

// runUntilActions returns the time until there have been that many actions.
func (w *world) runUntilActions(count int) time.Duration {
	w.t.Helper()
	began := time.Now()
	for len(w.actions) < count {
		if w.run(time.Second); time.Since(began) > 2*time.Hour {
			w.t.Fatalf("actions %v, want %d\n%+v", w.actions, count, w.request())
		}
	}
	return time.Since(began)
}

func (w *world) expectAlarmSays(code health.Code, texts ...string) {
	w.t.Helper()
	got := fmt.Sprint(w.servers[0].report[code].Params)
	for _, text := range texts {
		if !strings.Contains(got, text) {
			w.t.Fatalf("the alarm says %q, want %q", got, text)
		}
	}
}

func TestPods_MissingOneStopsTheRunUntilItIsAccepted(t *testing.T) {
	for name, want := range map[string]string{
		"camera": "pod camera-1 of DaemonSet shop/camera",
		"dns":    "pod dns-1 of StatefulSet shop/dns",
		"db":     "pod db-1 of Cluster shop/db",
		"web":    "pod web-1 of Deployment shop/web",
		"till":   "pod till-0 of Deployment shop/till",
	} {
		withApplications(t, func(w *world) {
			w.application(name).startsIn = never
			w.ask(Reboot)
			w.run(20 * time.Minute)
			w.expect("node2 reboot", healthcode.RestartStopped)
			w.expectAlarmSays(healthcode.RestartStopped, want, "A new run, or --cancel, accepts that")

			w.application(name).pods[0].readyAt = time.Now().Add(never) // or it would be the next one
			w.ask(Reboot)
			w.run(20 * time.Minute)
			w.expect(bothReboot)
		})
	}
}

func TestPods_MissingOneIsNoReasonToRebootAgain(t *testing.T) {
	withApplications(t, func(w *world) {
		w.application("camera").startsIn = never
		w.ask(Reboot)
		w.runUntilActions(1)
		if got := w.request().stopped(); got.HasReported || got.ByHand != "sudo reboot" {
			t.Errorf("before node2 has reported: got %+v, want the command to reboot", got)
		}

		w.run(7 * time.Minute)
		if got := w.request().stopped(); !got.HasReported || got.Restarting != "node2" {
			t.Errorf("with a missing pod: got %+v, want the report of node2", got)
		}
	})
}

func TestPods_CancelEndsTheWait(t *testing.T) {
	withApplications(t, func(w *world) {
		w.application("dns").startsIn = never
		w.ask(Reboot)
		w.run(7 * time.Minute)
		w.cancel()
		w.run(2 * time.Minute)

		w.expect("node2 reboot")
		w.must(w.store().RequireIdle(w.t.Context()))
	})
}

func TestPods_WindowSparesTheOtherServer(t *testing.T) {
	withWork(t, Reboot, Reboot, func(w *world) {
		w.deploy()
		w.application("dns").startsIn = never
		w.run(27 * time.Hour)

		w.expect("node2 reboot", healthcode.RestartStopped, healthcode.WindowMissed)
		w.expectAlarmSays(healthcode.RestartStopped, "pod dns-1")
	})
}

func TestPods_StopTheRunIfInDoubt(t *testing.T) {
	for want, fault := range map[string]func(*world){
		"pod dns-1": func(w *world) { w.application("dns").startsIn = never },
		"the pods of node2 must stay ready|pod db-1": func(w *world) {
			w.application("db").startsIn, w.application("db").crashes = never, true
		},
		"unknown whether its pods are ready again: refused": func(w *world) { w.apiError = errors.New("refused") },
		"pod camera-1": func(w *world) {
			w.application("camera").startsIn = never
			w.problem = new(health.Fail(healthcode.FailoverPaused, "", nil).Say("another problem"))
		},
	} {
		withApplications(t, func(w *world) {
			w.application("dns").pods[0].readyAt = time.Now().Add(3 * time.Minute) // it doesn't stand in for dns-1
			w.ask(Reboot)
			w.runUntilActions(1)
			fault(w)
			w.run(20 * time.Minute)

			w.expect("node2 reboot", healthcode.RestartStopped)
			if got := w.request().Stopped; !regexp.MustCompile(want).MatchString(got) {
				w.t.Errorf("stopped with %q, want %q", got, want)
			}
		})
	}
}

func TestPods_UnknownOnesPreventOnlyAReboot(t *testing.T) {
	withApplications(t, func(w *world) {
		w.apiError = errors.New("refused")
		w.ask(Reboot)
		w.run(20 * time.Minute)
		w.expect("", healthcode.RestartStopped)
		w.expectAlarmSays(healthcode.RestartStopped, "unknown which pods are ready: refused")

		w.ask(K3s)
		w.run(10 * time.Minute)
		w.expect("node2 k3s node1 k3s")
	})
}

func TestPods_OneThatFailsAgainHoldsTheSecondTurn(t *testing.T) {
	withApplications(t, func(w *world) {
		w.servers[0].lockedUntil = time.Now().Add(8 * time.Minute)
		w.ask(Reboot)
		w.run(7 * time.Minute)
		if phase := w.request().Turns[0].Phase; phase != Back {
			w.t.Fatalf("the first turn is %s", phase)
		}

		w.application("dns").pods[1].readyAt = time.Now().Add(never)
		w.run(20 * time.Minute)
		w.expect("node2 reboot", healthcode.RestartStopped)
		w.expectAlarmSays(healthcode.RestartStopped, "pod dns-1")
	})
}

func TestPods_ReplicasGetTenMinutesToMoveBack(t *testing.T) {
	for movesBackIn, want := range map[time.Duration]time.Duration{
		6 * time.Minute: 6 * time.Minute,
		never:           moveBackWithin,
	} {
		withWork(t, Reboot, Reboot, func(w *world) {
			w.deploy()
			w.movesBackIn = movesBackIn
			w.runUntilActions(2)

			if took := time.Since(w.servers[1].bootedAt); took < want || took > want+time.Minute {
				w.t.Errorf("node1 has rebooted %v after node2 was up, want %v", took, want)
			}
		})
	}
}

// Without faults of the jobs, the pods alone decide: the run stops if, and only if, one hasn't returned.
func TestPods_RandomApplications(t *testing.T) {
	stopped := 0
	for seed := range *seeds * 2 {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			withApplications(t, func(w *world) {
				random := rand.New(rand.NewPCG(uint64(seed), 0))
				pods := w.applications[random.IntN(len(w.applications))].pods
				pods[random.IntN(len(pods))].readyAt = time.Now().Add(never)

				w.ask(Reboot)
				w.runUntilActions(1)
				for range 8 {
					w.disturbApplication(random)
					w.run(20 * time.Second)
				}
				for len(w.actions) == 1 && w.request().isOpen() {
					w.run(time.Second)
				}

				if len(w.actions) == 1 {
					stopped++
					if w.servers[1].lacking() == "" {
						w.t.Fatalf("all pods have returned, but: %s", w.request().Stopped)
					}
				}
			})
		})
	}

	if stopped == 0 || stopped == *seeds*2 {
		t.Errorf("%d runs have stopped, want both outcomes", stopped)
	}
}
