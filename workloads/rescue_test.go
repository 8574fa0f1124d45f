package workloads

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
	"kineshim/workloads/rules"
)

func TestManager_RescuesLostPrimary(t *testing.T) {
	simulate(t, func(w *world) {
		w.primary = w.node2
		w.node2.unplugged = true
		w.awaitRescue(w.node1, moveAfter+4*time.Second)
		w.require("one power cut", w.node2.offCommands == 1)
		w.require("the lease has moved", w.leader() == w.node1)
		w.require("one API endpoint is left", len(w.apiEndpoints.Endpoints) == 1)
		w.require("watches are reset", w.node2.watchResets > 0)
		w.awaitRecovery()
	})
}

func TestManager_MovesNothingInDoubt(t *testing.T) {
	for name, inject := range map[string]func(*world){
		"only the witness hears it": func(w *world) { w.peerLinkCut = true },
		"kineshim is stopped":       func(w *world) { w.node2.kineshimStopped = true },
		"failover is paused": func(w *world) {
			w.paused = true
			w.node2.unplugged = true
		},
		"a cable is replugged": func(w *world) {
			w.node2.unplugged = true
			w.run(moveAfter - tickEvery)
			w.heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				inject(w)
				w.run(2 * holdOff)
				w.require("no pod has moved", len(w.node1.containers) == 1)
			})
		})
	}
}

func TestManager_HoldsOffAfterOutage(t *testing.T) {
	for name, inject := range map[string]func(*world){
		"power":    func(w *world) { w.node1.powerOff() },
		"majority": func(w *world) { w.witnessDown = true },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.node2.unplugged = true
				inject(w)
				w.node1.powerOn()
				w.run(bootTime)
				w.witnessDown = false
				w.run(holdOff - tickEvery)
				w.require("no pod has moved", len(w.node1.containers) == 1)
				w.awaitRescue(w.node1, 10*time.Second)
			})
		})
	}
}

func TestManager_ExclusivePodWaitsForOperator(t *testing.T) {
	for name, c := range map[string]struct {
		faults      faults
		offCommands int
	}{
		"unreachable switch": {faults{switchDown: true}, 4},
		"stuck switch":       {faults{switchStuck: true}, 4},
		"no leader lease":    {faults{leaseExpired: true}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.faults = c.faults
				w.require("node off is refused for a running machine", w.node1.confirmOtherOff() != nil)
				w.node2.unplugged = true
				w.run(90 * time.Second)
				w.require("only web has moved", w.node1.runs(web) == 2 && w.node1.runs(db) == 0)
				w.require("the attempts are limited", w.node2.offCommands == c.offCommands)
				w.require("the outage is reported", w.node1.reports(healthcode.PodsWaiting))

				w.node2.powerOff()
				w.require("silence is no proof", !w.node1.reportsOtherOff())
				w.require("node off succeeds", w.node1.confirmOtherOff() == nil)
				w.require("the proof is reported", w.node1.reportsOtherOff())
				w.awaitRescue(w.node1, 3*time.Second)
				w.await("the report ends", idleEvery, func() bool { return !w.node1.reports(healthcode.PodsWaiting) })
			})
		})
	}
}

func TestManager_BelievesKubeletOfSilentMachine(t *testing.T) {
	simulate(t, func(w *world) {
		failFirstCut(w)
		for range 20 {
			w.node2.runKubelet() // through a second network
			w.run(tickEvery)
		}
		w.require("node2 stays on", !w.node2.off)
		w.require("its Node has no taint", len(w.node2.node.Spec.Taints) == 0)
	})
}

// The verdict still says "lost" until the next observation.
func TestManager_SparesServerThatWasJustHeard(t *testing.T) {
	t.Run("before the rescue", func(t *testing.T) {
		simulate(t, func(w *world) {
			w.paused = true
			w.node2.unplugged = true
			w.run(2 * moveAfter)
			w.heal()
			w.run(moveAfter)
			w.require("no pod has moved", len(w.node1.containers) == 1)
		})
	})
	t.Run("before the cut", func(t *testing.T) {
		simulate(t, func(w *world) {
			w.onStep = func(s step) error {
				if strings.Contains(s.what, rules.FencedAnnotation) {
					w.node2.unplugged = false
				}
				return nil
			}
			w.node2.unplugged = true
			w.run(2 * moveAfter)
			w.require("node2 is back, and stays on", w.node2.online())
		})
	})
}
