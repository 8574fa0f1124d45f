package sim

import (
	"slices"
	"testing"
	"time"
)

// scenario is a scripted history. It begins with a cluster that is armed under a, and the checker
// watches throughout. Afterwards everything heals, and the cluster must be armed again.
type scenario struct {
	name string
	run  func(*world)
}

func scenarios() []scenario {
	return slices.Concat(labScenarios, recoveryScenarios, raceScenarios, statusScenarios, stopScenarios, levelScenarios,
		damageScenarios, repairScenarios, staleFactScenarios, waitScenarios, honestScenarios, waiverScenarios,
		rejoinScenarios, corruptWALScenarios, remoteScenarios, copyScenarios, lostWALScenarios, exploredScenarios,
		pausedVMScenarios, replacedSideScenarios)
}

func (s scenario) simulate(t *testing.T, seed uint64, inputs *coverage) {
	o := options{seed: seed, timing: defaultTiming, skew: 0.01, snapshotAfter: 8, clientEvery: 100 * ms}
	o.upgraded = slices.ContainsFunc(levelScenarios, func(l scenario) bool { return l.name == s.name })
	remote := slices.Concat(remoteScenarios, copyScenarios, replacedSideScenarios)
	o.remote = slices.ContainsFunc(remote, func(r scenario) bool { return r.name == s.name })
	simulate(t, o, inputs, func(w *world) {
		w.await("a writes", 5*second, w.a.writes())
		w.sleep(second + w.random(second))
		s.run(w)
		w.awaitRepair()
	})
}

func off(machines ...*machine) {
	for _, m := range machines {
		m.powerOff()
	}
}

func on(machines ...*machine) {
	for _, m := range machines {
		m.powerOn()
	}
}

// takesOver requires that the machine acknowledges a write in time.
func (m *machine) takesOver(within time.Duration) { m.w.await(m.name+" writes", within, m.writes()) }

// rearms requires that the cluster is armed under the machine within a minute.
func (m *machine) rearms() { m.w.await("armed under "+m.name, time.Minute, m.w.armedUnder(m)) }

func (w *world) staysUnavailable(d time.Duration) { w.stays("no node answers", d, w.unavailable) }

// loseStandby leaves a solo, with writes that b lacks.
func (w *world) loseStandby() {
	off(w.b)
	w.await("a is solo", 5*second, w.solo)
	w.a.takesOver(5 * second)
	w.a.takesOver(5 * second)
}

// loseWitness leaves a solo, with commits that still wait for b.
func (w *world) loseWitness() {
	off(w.w)
	w.await("a is solo", 15*second, w.solo)
	w.a.takesOver(5 * second)
}

// blackout cuts all power when both data nodes have the same WAL.
func (w *world) blackout() {
	w.catch("both have the same WAL", func() bool { return w.a.pg.dir.tip == w.b.pg.dir.tip })
	off(w.machines...)
}

// fillLog adds entries to the Raft log.
func (w *world) fillLog(entries int) {
	for i := range 2 * (entries / 2) {
		paused := i%2 == 0
		w.primary().setPaused(paused, 5*second)
		w.await("the record changes", 10*second, func() bool { return w.record().Paused == paused })
	}
}

// wants returns a condition that holds while the machine's last decision comes from a rule.
func (m *machine) wants(rule string) func() bool {
	return func() bool {
		if m.process == nil {
			return false
		}
		p := m.process.agent.State().Plan
		return p.Postgres.Rule == rule || p.Sync.Rule == rule || p.Raft.Rule == rule
	}
}
