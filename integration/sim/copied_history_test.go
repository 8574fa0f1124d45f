package sim

import (
	"math/rand/v2"
	"testing"
	"time"
)

// A copied history has ordinary faults, among which the witness is copied. The copy boots at some time
// after its snapshot, each server may begin to dial it, and the servers lose their link at some point.

// copySpan is how long the faults of such a history last.
const copySpan = 50 * second

var faultsAroundCopy = []string{
	"kill", "kill-mute", "power", "freeze", "cut", "cut", "one-way", "isolate", "lossy", "half-open", "switchover",
	"stop", "kill-postgres",
}

// runCopiedHistory runs the faults of a seed, and then recovers as an operator would.
func runCopiedHistory(t *testing.T, seed uint64, inputs *coverage, sum *totals) {
	r := rand.New(rand.NewPCG(seed, 7))
	o := options{
		seed: seed, timing: defaultTiming, skew: 0.01, snapshotAfter: 256, clientEvery: 200 * ms,
		remote: seed%2 == 0, judgesExposure: true,
	}

	simulate(t, o, inputs, func(w *world) {
		w.poll = 20 * ms
		w.sleep(relinkTakes)

		for range pick(r, 0, 2, 5, 12) {
			nodes := r.Perm(len(w.machines))
			w.add(fault{
				kind: pick(r, faultsAroundCopy...), node: nodes[0], other: nodes[1],
				at: upTo(r, copySpan), lasts: ms + upTo(r, pick(r, 200*ms, 3*second, 15*second)),
			})
		}
		w.scheduleCopy(r)
		losesWitness := r.IntN(2) == 0
		endsEarly := w.run(copySpan, func() bool { return losesWitness && w.hasTwoMajorities() })

		healed := w.now()
		if endsEarly {
			lost := pick(r, w.w, w.copied.machine)
			w.named(lost.leader()).returnsWithout(lost)
		} else {
			w.recoverFromCopy()
		}
		sum.add(w, w.now()-healed)
	})
}

// hasTwoMajorities reports whether each server serves its own history, which its own witness has too.
func (w *world) hasTwoMajorities() bool {
	if w.copied == nil || !w.a.serves() || !w.b.serves() {
		return false
	}

	original, copied := w.w.leader(), w.copied.leader()
	followBoth := original+copied == "ab" || original+copied == "ba"
	return followBoth && w.a.leads() && w.b.leads() && w.w.contradicts(w.copied.machine)
}

// leader returns the name of the leader that the machine's voter follows; "" if there is none.
func (m *machine) leader() string {
	if !m.runs() {
		return ""
	}
	return m.process.voter.Status().LeaderName
}

// scheduleCopy schedules the copy, and the faults that decide who meets it.
func (w *world) scheduleCopy(r *rand.Rand) {
	snapshotAt := upTo(r, copySpan/5)
	bootAt := snapshotAt + ms + upTo(r, pick(r, 100*ms, copySpan/3))
	nearBoot := func() time.Duration { return max(0, bootAt-3*second+upTo(r, pick(r, 4*second, 12*second))) }

	w.schedule(snapshotAt, func() { w.snapshotWitness() })
	w.schedule(bootAt, func() { w.copied.boot() })

	for i, server := range w.machines[:2] {
		if r.IntN(4) > 0 {
			w.schedule(max(bootAt, nearBoot()), func() { w.copied.redirect(true, server) })
		}
		if r.IntN(3) == 0 {
			w.add(fault{kind: "cut", node: i, other: nodeW, at: nearBoot(), lasts: upTo(r, copySpan)})
		}
		if r.IntN(4) == 0 {
			w.schedule(bootAt-ms, func() { w.cutBetween(server, w.copied.machine) })
		}
	}
	if r.IntN(4) == 0 { // the original restarts, so the runs may be equal
		w.add(fault{kind: "power", node: nodeW, other: nodeA, at: nearBoot(), lasts: pick(r, second, forever)})
	}

	// Independent faults rarely leave a server alone with the copy while the other one serves.
	if alone := r.IntN(2); r.IntN(3) == 0 {
		w.add(fault{kind: "isolate", node: alone, at: nearBoot(), lasts: 10*second + upTo(r, 20*second)})
		w.schedule(bootAt, func() { w.copied.redirect(true, w.machines[alone]) })
		w.schedule(bootAt-ms, func() { w.cutBetween(w.machines[1-alone], w.copied.machine) })
	}
	w.add(fault{kind: "cut", node: nodeA, other: nodeB, at: nearBoot() + pick(r, 5*second, 15*second), lasts: 20 * second})
}
