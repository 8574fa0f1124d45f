package workloads

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
	"kineshim/workloads/rules"
)

var seeds = flag.Uint64("seeds", 12, "the number of random fault schedules")

const eventsPerSeed = 14

// randomEvents is the fault model. A request may be refused or interrupted, so its result is ignored.
var randomEvents = []struct {
	name   string
	weight int
	apply  func(*world, *machine)
}{
	{"repair", 6, func(w *world, _ *machine) { w.heal() }},
	{"cable", 5, func(_ *world, m *machine) { m.unplugged = !m.unplugged }},
	{"brief cable", 2, func(w *world, m *machine) {
		m.pullCable(longestBriefFault)
		w.run(longestBriefFault)
	}},
	{"brief freeze", 2, func(w *world, m *machine) {
		m.freeze(longestBriefFault)
		w.run(longestBriefFault)
	}},
	{"power off", 2, func(_ *world, m *machine) { m.powerOff() }},
	{"power on", 2, func(_ *world, m *machine) { m.powerOn() }},
	{"node on", 3, func(_ *world, m *machine) { _ = m.switchOtherOn() }},
	{"kubelet fails", 1, func(_ *world, m *machine) { m.kubeletDown = true }},
	{"crash", 1, func(_ *world, m *machine) { m.kill() }},
	{"kineshim stops", 1, func(_ *world, m *machine) { m.kineshimStopped = true }},
	{"k3s fails", 1, func(_ *world, m *machine) { m.k3sDown = true }},
	{"witness fails", 1, func(w *world, _ *machine) { w.witnessDown = true }},
	{"partition", 1, func(w *world, _ *machine) { w.peerLinkCut = true }},
	{"leader lease expires", 1, func(w *world, _ *machine) { w.leaseExpired = true }},
	{"pause", 1, func(w *world, _ *machine) { w.paused = true }},
	{"switch fails", 1, func(w *world, _ *machine) { w.switchDown = true }},
	{"switch sticks", 1, func(w *world, _ *machine) { w.switchStuck = true }},
	{"slow API", 1, func(w *world, _ *machine) { w.writeLatency = 2 * time.Second }},
	{"db starts slowly", 1, func(w *world, _ *machine) { w.setDefect(db, slowStart) }},
	{"web breaks", 1, func(w *world, _ *machine) { w.setDefect(web, missingImage) }},
	{"printer breaks", 1, func(w *world, _ *machine) { w.setDefect(printer, failingProbe) }},
	{"maintenance", 1, func(_ *world, m *machine) { _ = m.startMaintenance() }},
	{"reboot", 1, func(_ *world, m *machine) {
		_ = m.prepareShutdown()
		m.powerOff()
		m.powerOn()
	}},
}

// A seed fixes the schedule, but not the order of concurrent requests.
func TestManager_RandomFaults(t *testing.T) {
	for seed := range testenv.Seeds(*seeds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simulate(t, func(w *world) {
				w.watchReports()
				w.onStep = randomInterruptions(rand.New(rand.NewPCG(seed, 0)), 2, 6)
				injectEvents(w, rand.New(rand.NewPCG(seed, 1)))
				w.onStep = nil
				requireLiveness(w)
			})
		})
	}
}

func randomInterruptions(r *rand.Rand, crashPercent, failurePercent int) func(step) error {
	return func(s step) error {
		switch percent := r.IntN(100); {
		case percent < crashPercent:
			return crash(s)
		case percent < crashPercent+failurePercent:
			return failCall(s)
		}
		return nil
	}
}

func injectEvents(w *world, r *rand.Rand) {
	var choices []int
	for i, e := range randomEvents {
		for range e.weight {
			choices = append(choices, i)
		}
	}
	pauses := []time.Duration{tickEvery, moveAfter - tickEvery, moveAfter + tickEvery, warmUp, 2 * bootTime, holdOff}
	for range eventsPerSeed {
		e := randomEvents[choices[r.IntN(len(choices))]]
		m := w.machines()[r.IntN(2)]
		w.logf("event: %s (%s)", e.name, m.name)
		e.apply(w, m)
		w.run(pauses[r.IntN(len(pauses))])
	}
}

// requireLiveness checks that the site recovers, and that nothing is left that would delay the next rescue.
func requireLiveness(w *world) {
	w.heal()
	w.run(bootTime + warmUp)
	for _, m := range w.machines() {
		if m.node.Annotations[rules.CordonedAnnotation] == rules.ForMaintenance {
			w.require("maintenance ends", m.endMaintenance() == nil)
		}
	}
	w.awaitRecovery()
	w.await("all conditions pass", 2*idleEvery, func() bool { return w.node1.healthy() && w.node2.healthy() })
	w.await("rows are true", surveyEvery+idleEvery, func() bool { return w.node1.showsTruth() && w.node2.showsTruth() })
	victim := w.machine(w.pod("db-0").Spec.NodeName)
	victim.unplugged = true
	w.awaitRescue(victim.other(), 2*moveAfter)
	w.require("the cut is reported", victim.other().advises(healthcode.ServerSwitchedOff, victim.name, "node on"))
}
