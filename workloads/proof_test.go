package workloads

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// fenceWithoutDeleting ends with proof that node2 is off, while db is still assigned to it.
func fenceWithoutDeleting(w *world) {
	w.onStep = func(s step) error {
		if strings.HasPrefix(s.what, "DELETE pods/db-0") {
			return errInjected
		}
		return nil
	}
	w.node2.unplugged = true
	w.await("node2 is off", 10*time.Second, func() bool { return w.node2.provenOff })
}

// failFirstCut ends between two attempts to switch node2 off.
func failFirstCut(w *world) {
	w.switchStuck = true
	w.node2.unplugged = true
	w.await("the first attempt", 10*time.Second, func() bool { return w.node2.offCommands == 1 })
	w.switchStuck = false
}

func TestManager_SignOfLifeEndsProof(t *testing.T) {
	simulate(t, func(w *world) {
		fenceWithoutDeleting(w)
		w.node2.k3sDown = true // so that only the network shows the return
		w.node2.unplugged = false
		w.node2.powerOn()
		w.run(bootTime + 3*time.Second)
		w.node2.unplugged = true
		w.onStep = nil
		w.run(30 * time.Second)
		w.require("db waits", w.node1.runs(db) == 0)
	})
}

func TestManager_SparesMachineUnderRepair(t *testing.T) {
	simulate(t, func(w *world) {
		fenceWithoutDeleting(w)
		w.node2.powerOn()
		w.node1.kill()
		w.run(30 * time.Second)
		w.require("node2 stays on", !w.node2.off)
	})
}

func TestManager_AbandonsCut(t *testing.T) {
	for name, inject := range map[string]func(*world){
		"the leader lease expires": func(w *world) { w.leaseExpired = true },
		"failover is paused":       func(w *world) { w.paused = true },
		"the machine answers":      func(w *world) { w.node2.machineFaults = machineFaults{k3sDown: true} },
		"the survivor reboots": func(w *world) {
			w.node1.powerOff()
			w.node1.powerOn()
		},
		"a restart takes a minute": func(w *world) {
			w.node1.kineshimStopped = true
			w.run(time.Minute)
			w.node1.kineshimStopped = false
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				failFirstCut(w)
				inject(w)
				w.run(2 * holdOff)
				w.require("node2 stays on", !w.node2.off)
			})
		})
	}
}

func TestManager_SparesAnnouncedShutdownUntilOverdue(t *testing.T) {
	simulate(t, func(w *world) {
		w.budgetExhausted = true
		w.require("the drain times out", w.node2.prepareShutdown() != nil)
		w.require("the budget has protected the pods", len(w.node2.containers) == len(allApps))
		w.node2.unplugged = true
		w.run(holdOff - tickEvery)
		w.require("node2 stays on", !w.node2.off)
		w.require("the advice is to wait", w.node1.condition(healthcode.PodsWaiting, "").Waiting)
		w.awaitRescue(w.node1, 30*time.Second)
		w.awaitRecovery()
	})
}

func TestManager_AdvisesUnpluggingOnlyWhenOverdue(t *testing.T) {
	simulate(t, func(w *world) {
		w.budgetExhausted = true
		w.switchDown = true
		w.require("the drain times out", w.node2.prepareShutdown() != nil)
		w.node2.powerOff()
		began := time.Now()
		w.await("the advice", 2*holdOff, func() bool { return w.node1.advises(healthcode.PodsWaiting, "", "unplug") })
		w.require("it is overdue", time.Since(began) >= holdOff)
		w.run(time.Minute)
		w.require("a failed cut isn't reported as done", !w.node1.condition(healthcode.ServerSwitchedOff, "node2").Fails())
	})
}

func TestManager_ReportsSwitchedOffUntilHeard(t *testing.T) {
	simulate(t, func(w *world) {
		power := func() health.Condition { return w.node1.condition(healthcode.ServerSwitchedOff, "node2") }
		w.node2.unplugged = true
		w.awaitRescue(w.node1, 2*moveAfter)
		w.node1.kill()
		for range 20 {
			w.run(tickEvery)
			w.require("a restart resolves nothing", power().Status != health.OK)
		}
		w.switchStuck = true
		w.require("an agent that ignores on is noticed", w.node1.switchOtherOn() != nil && power().NeedsAction())
		w.switchStuck = false
		w.witnessDown = true
		w.node2.machineFaults = machineFaults{kineshimStopped: true}
		w.require("node on needs no datastore", w.node1.switchOtherOn() == nil && power().Waiting)
		w.witnessDown = false
		w.await("it is resolved", bootTime+idleEvery, func() bool { return power().Status == health.OK })
		w.awaitRecovery()
	})
}

func TestManager_SwitchOnEndsProofAndCut(t *testing.T) {
	for name, prepare := range map[string]func(*world){"proof": fenceWithoutDeleting, "cut": failFirstCut} {
		for after, then := range map[string]func(*machine){"": func(*machine) {}, ", restart": (*machine).kill} {
			t.Run(name+after, func(t *testing.T) {
				simulate(t, func(w *world) {
					prepare(w)
					w.require("node on succeeds", w.node1.switchOtherOn() == nil)
					w.onStep = nil
					then(w.node1)
					w.run(2 * holdOff)
					w.require("node2 stays on, and db waits", !w.node2.off && w.node1.runs(db) == 0)
				})
			})
		}
	}
}

func TestManager_DoubtsPodsUntilSilentPeersMachineAnswers(t *testing.T) {
	simulate(t, func(w *world) {
		w.node2.kineshimStopped = true
		w.node2.kill()
		w.require("they are unknown at once", w.node1.condition(healthcode.PodsWaiting, "").Status == health.Unknown)
		w.run(tickEvery)
		w.require("they are fine", w.node1.condition(healthcode.PodsWaiting, "").Status == health.OK)
	})
}
