package workloads

import (
	"fmt"
	"testing"
	"time"

	"kineshim/testkit/testenv"
)

// procedures must complete whichever step is interrupted (invariant 5).
var procedures = map[string]func(*world){
	"lost server": lostServer,
	"failed k3s":  failedK3s,
	"maintenance": maintenance,
	"drain":       foreignDrain,
}

// The values of step.done.
const beforeEffect, afterEffect = false, true

func TestManager_ContinuesAfterCrashAtAnyStep(t *testing.T) {
	for name, procedure := range procedures {
		t.Run(name, func(t *testing.T) { interruptEachStep(t, procedure, afterEffect, crash) })
	}
}

func TestManager_ContinuesAfterAnyFailedCall(t *testing.T) {
	testenv.Slow(t, "repeats each procedure three times per step")
	for name, procedure := range procedures {
		t.Run(name+"/crash", func(t *testing.T) { interruptEachStep(t, procedure, beforeEffect, crash) })
		t.Run(name+"/lost request", func(t *testing.T) { interruptEachStep(t, procedure, beforeEffect, failCall) })
		t.Run(name+"/lost response", func(t *testing.T) { interruptEachStep(t, procedure, afterEffect, failCall) })
	}
}

func interruptEachStep(t *testing.T, procedure func(*world), done bool, interrupt func(step) error) {
	// run interrupts the step with that number, from 1, and returns the number of steps.
	run := func(t *testing.T, at int) (steps int) {
		simulate(t, func(w *world) {
			w.onStep = func(s step) error {
				if s.done != done {
					return nil
				}
				steps++
				if steps == at {
					return interrupt(s)
				}
				return nil
			}
			procedure(w)
		})
		return steps
	}
	steps := run(t, 0)
	if steps == 0 {
		t.Fatal("the procedure has no steps")
	}
	for at := 1; at <= steps; at++ {
		t.Run(fmt.Sprint(at), func(t *testing.T) { run(t, at) })
	}
}

func lostServer(w *world) {
	w.node2.unplugged = true
	w.awaitRescue(w.node1, holdOff/2) // a restart causes no hold-off
	w.require("one power cut", w.node2.offCommands == 1)
	w.awaitRecovery()
}

func failedK3s(w *world) {
	w.primary = w.node2
	w.node2.k3sDown = true
	w.await("web runs on node1", 3*time.Minute, func() bool { return w.node1.runs(web) == web.replicas })
	w.require("db stays", w.pod("db-0").DeletionTimestamp == nil)
	w.awaitRecovery()
}

// maintenance repeats a command that fails, as an operator would.
func maintenance(w *world) {
	w.await("maintenance starts", 20*time.Second, func() bool { return w.node2.startMaintenance() == nil })
	w.require("only the pinned pod is left", len(w.node2.containers) == 1)
	w.awaitRescue(w.node1, 3*time.Second)
	w.await("maintenance ends", 5*time.Second, func() bool { return w.node2.endMaintenance() == nil })
	w.awaitRecovery()
}
