package workloads

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kineshim/testkit/testenv"
	"kineshim/workloads/rules"
)

// The tests in this file are about the wrong diagnosis: a server falls silent, and returns before moveAfter.

const (
	shortestBriefFault, longestBriefFault = time.Second, 3500 * time.Millisecond
	// backWithin is how long replicas may stay out of their Services once their server has the datastore.
	backWithin = 15 * time.Second
	// moment is the resolution of these histories.
	moment = 100 * time.Millisecond
)

var (
	// colors has two Deployments with one replica each.
	colors = &service{name: "colors"}

	// servedApps have a pod for each side of each rule about Services.
	servedApps = []*app{
		replicated(&app{name: "api", services: []*service{{name: "api", split: true}, {name: "api-metrics"}}}),
		{name: "blue", controller: "Deployment", kind: rules.Stateless, replicas: 1, landsOn: "node1",
			services: []*service{colors}},
		{name: "green", controller: "Deployment", kind: rules.Stateless, replicas: 1, services: []*service{colors}},
		exposed(replicated(&app{name: "editor", services: []*service{{name: "active", onlyOn: "node2"}}})),
		exposed(replicated(&app{name: "peers", services: []*service{{name: "gossip", headless: true}}})),
		replicated(&app{name: "worker"}),
		exposed(replicated(&app{name: "twins", landsOn: "node2"})),
		exposed(&app{name: "clock", controller: "Deployment", kind: rules.Stateless, replicas: 1, landsOn: "node1"}),
		exposed(&app{name: "vault", controller: "Deployment", kind: rules.Exclusive, replicas: 2, recreate: true}),
		exposed(&app{name: "kiosk", controller: "Deployment", kind: rules.Pinned, replicas: 2, annotated: true}),
		exposed(&app{name: "queue", controller: "StatefulSet", kind: rules.Stateless, replicas: 2, annotated: true}),
		exposed(&app{name: "legacy", controller: "ReplicaSet", kind: rules.Stateless, replicas: 2}),
		exposed(&app{name: "logs", controller: "DaemonSet", kind: rules.Pinned, replicas: 2}),
	}

	briefFaults = map[string]func(*machine, time.Duration){"cable": (*machine).pullCable, "freeze": (*machine).freeze}
)

func replicated(a *app) *app {
	a.controller, a.kind, a.replicas = "Deployment", rules.Stateless, 2
	return a
}

// installServedApps returns when nothing is left to spread.
func (w *world) installServedApps() {
	w.install(servedApps...)
	w.run(moveAfter)
	w.awaitRecovery()
}

// between returns a whole number of moments.
func between(r *rand.Rand, shortest, longest time.Duration) time.Duration {
	return shortest + moment*time.Duration(r.Int64N(int64((longest-shortest)/moment)+1))
}

// injectBriefFault returns its length. Long ones are more likely, because only they have an effect.
func injectBriefFault(r *rand.Rand, m *machine) time.Duration {
	d := max(between(r, shortestBriefFault, longestBriefFault), between(r, shortestBriefFault, longestBriefFault))
	briefFaults[[]string{"cable", "freeze"}[r.IntN(2)]](m, d)
	return d
}

// A seed fixes the schedule, but not the order of concurrent requests.
func TestManager_RandomBriefFaults(t *testing.T) {
	for seed := range testenv.Seeds(*seeds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simulate(t, func(w *world) {
				w.installServedApps()
				j := watchForHarm(w)
				r := rand.New(rand.NewPCG(seed, 3))
				for range 5 {
					j.runBriefFaults(r)
				}
			})
		})
	}
}

// runBriefFaults silences the servers in turn, up to three times, and waits until all must be back.
func (j *harmJudge) runBriefFaults(r *rand.Rand) {
	w := j.w
	w.pingTimeout = []time.Duration{0, time.Second}[r.IntN(2)]
	w.peerLag = []time.Duration{0, 2 * time.Second}[r.IntN(2)]
	w.writeLatency = []time.Duration{0, 0, 3 * moment}[r.IntN(3)]
	j.interrupt = nil
	if steps := rand.New(rand.NewPCG(r.Uint64(), 0)); r.IntN(2) == 0 {
		j.interrupt = randomInterruptions(steps, 3, 25)
	}
	for _, m := range w.machines() {
		m.statusPhase = time.Duration(r.IntN(int(statusEvery/tickEvery))) * tickEvery
	}

	victim := w.machines()[r.IntN(2)]
	for range 1 + r.IntN(3) {
		d := injectBriefFault(r, victim)
		if r.IntN(6) == 0 {
			before := between(r, 0, d)
			j.run(before)
			victim.other().kill()
			d -= before
		}

		// The next fault may overlap with this one. It is never on a server that hasn't been heard since.
		gaps := []time.Duration{between(r, -d/2, 0), between(r, 0, tickEvery), between(r, 0, backWithin)}
		j.run(d + gaps[r.IntN(len(gaps))])
		for victim = victim.other(); time.Since(victim.offlineUntil()) < 2*tickEvery; {
			j.run(moment)
		}
	}

	j.run(longestBriefFault + 2*tickEvery + backWithin)
	w.require("all have returned", !slices.ContainsFunc(w.machines(), func(m *machine) bool {
		return time.Since(j.apartAt[m]) < backWithin
	}))
}

func (m *machine) offlineUntil() time.Time {
	if m.frozenUntil.After(m.unpluggedUntil) {
		return m.frozenUntil
	}
	return m.unpluggedUntil
}
