package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	pb "kineshim/proto"
	"kineshim/raftwitness/transport/link"
	"kineshim/testkit/memnet"
	"kineshim/testkit/testenv"
)

// forgetConnections leaves a data node's connections with the witness half-open: it no longer receives
// anything on them. On the witness, it silences those with both data nodes, in both directions.
func (m *machine) forgetConnections() {
	w := m.w
	w.locked(func() {
		w.check.disturbs(w.a, w.w)
		w.check.disturbs(w.b, w.w)
	})

	if m != w.w {
		w.net.Forget(w.w.name, m.name)
		return
	}

	for _, server := range []*machine{w.a, w.b} {
		w.net.Forget(m.name, server.name)
		w.net.Forget(server.name, m.name)
	}
}

// leaveStandbyBehind commits two entries that b lacks.
func (w *world) leaveStandbyBehind() {
	w.net.SetRefused("a", "b", true)
	w.net.Forget("a", "b")

	w.fillLog(2)
	w.require(len(w.b.newestRecord().History) < len(w.w.newestRecord().History), "b has the newest entry")
}

// remoteScenarios run with a remote witness.
var remoteScenarios = []scenario{
	{"only the remote witness has the newest entry", func(w *world) {
		w.leaveStandbyBehind()
		off(w.a)
		w.net.SetRefused("a", "b", false)

		w.b.takesOver(10 * second)
	}},
	{"only the remote witness has the newest entry, and its link is half-open", func(w *world) {
		w.leaveStandbyBehind()
		off(w.a)
		w.net.SetRefused("a", "b", false)
		w.w.forgetConnections()

		w.b.takesOver(10*second + link.MaxSilence)
	}},
	{"the router forgets its connections", func(w *world) {
		w.w.forgetConnections()
		w.stays("a serves, paired", 10*second, func() bool { return w.a.serves() && w.paired() })
		w.require(w.armed(), "not armed")

		off(w.a)
		w.b.takesOver(3 * second)
	}},
	{"a remote witness is replaced while it is unreachable", func(w *world) {
		heal := w.w.isolate()
		w.await("a is solo", 20*second, w.solo)
		_, err := w.a.process.control.Replace(w.a.process.ctx, &pb.ReplaceRequest{Node: "w", Alive: true})
		w.require(err == nil, "replace: %v", err)
		w.w.change(func() { w.w.lost = true })
		w.sleep(10 * second)

		heal()
		w.await("it learns that it is void", 40*second, func() bool { return w.w.process.voter.Void() != nil })
	}},
	{"the uplink is lost", func(w *world) {
		w.w.isolate()
		w.stays("a serves", 30*second, w.a.serves)
		w.require(!w.armed(), "armed without a witness")
	}},
}

// A witness that restarts must never look like a copy, whichever server hears of it first.
func TestRemoteWitness_RestartsUnderLossAndThroughFailovers(t *testing.T) {
	testenv.Slow(t, "simulates 100 restarts")
	o := options{
		seed: envNumber(t, "SIM_SEED", 1), timing: defaultTiming, skew: 0.01, snapshotAfter: 256, clientEvery: 200 * ms,
		remote: true,
	}

	simulate(t, o, nil, func(w *world) {
		r := rand.New(rand.NewPCG(o.seed, 8))
		w.poll = 50 * ms
		w.net.SetFar("w", memnet.FarLink{RoundTrip: 100 * ms, Loss: 0.1})
		first := w.record().Epoch

		for restart := range 100 {
			if restart%10 == 0 {
				w.await("armed", 2*time.Minute, w.armed)
				w.primary().suffer(pick(r, "power", "kill", "isolate"), 5*second+upTo(r, 5*second))
			}

			w.w.suffer(pick(r, "power", "kill-mute"), ms+upTo(r, pick(r, 50*ms, second)))
			w.sleep(second + upTo(r, pick(r, 300*ms, 4*second)))
			w.require(!w.w.isVoid(), "the witness is void after %d restarts", restart+1)
		}

		w.awaitRepair()
		w.require(!w.w.isVoid() && w.record().Epoch >= first+5, "the witness is void, or there were too few failovers")
	})
}
