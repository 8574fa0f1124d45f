package sim

import (
	"strings"
	"time"

	pb "kineshim/proto"
	"kineshim/raftwitness/transport/link"
	"kineshim/testkit/memnet"
)

// copyScenarios run with a remote witness.
var copyScenarios = []scenario{
	{"a server that reaches a distant witness refuses its copy", func(w *world) {
		w.net.SetFar("w", memnet.FarLink{RoundTrip: 300 * ms})
		w.sleep(5 * second)
		copied := w.snapshotWitness()
		copied.boot()

		w.cutBetween(w.a, w.b)
		copied.redirect(true, w.b)
		// Its requests for votes may use an open connection. A probe opens a new one each minute.
		w.await("b connects to the copy", 70*second, func() bool { return w.check.hasMet(w.b, copied.machine) })
		w.await("the copy is void", 10*second, copied.isVoid)
		w.require(!w.w.isVoid(), "the original is void")
		w.a.takesOver(10 * second)

		w.recoverFromCopy()
	}},
	{"a server that meets a copy tells the other one first", func(w *world) {
		w.meetCopyWithoutOriginal(w.snapshotWitness())
		w.catch("b connects to the copy", func() bool { return w.check.hasMet(w.b, w.copied.machine) })
		w.sleep(50 * ms)

		w.cutBetween(w.a, w.b)
		w.b.takesOver(10 * second)
		w.await("the original is void", 10*second, w.w.isVoid)
		w.sleep(5 * second)

		w.recoverFromCopy()
	}},
	{"an adopted copy that lacks entries is void", func(w *world) {
		copied := w.snapshotWitness()
		w.fillLog(2)
		w.sleep(second)
		w.meetCopyWithoutOriginal(copied)
		w.await("b uses the copy", 10*second, w.b.countsOnWitness)

		copied.redirect(true, w.a)
		w.await("the copy is void", 10*second, copied.isVoid)

		w.recoverFromCopy()
	}},
	{"an old copy doesn't elect a standby that is behind", func(w *world) {
		copied := w.snapshotWitness()
		w.leaveStandbyBehind()
		w.meetCopyWithoutOriginal(copied)
		w.stays("b doesn't lead", 10*second, func() bool { return !w.b.leads() })

		off(w.a)
		w.stays("b doesn't lead", 10*second, func() bool { return !w.b.leads() })

		w.net.SetRefused("a", "b", false)
		w.recoverFromCopy()
	}},
	{"servers that can't agree on the witness are not armed", func(w *world) {
		w.net.SetRefused("a", "b", true)
		w.net.SetRefused("b", "a", true)
		w.meetCopyWithoutOriginal(w.snapshotWitness())
		w.await("b reaches the copy", 10*second, w.b.countsOnWitness)

		w.sleep(10 * second)
		w.stays("not armed", 20*second, func() bool {
			return strings.Contains(strings.Join(w.a.status().NotArmed, " "), "different copies") && !w.b.status().Armed
		})

		w.net.SetRefused("a", "b", false)
		w.net.SetRefused("b", "a", false)
		w.await("the original is void", 10*second, w.w.isVoid)
		w.recoverFromCopy()
	}},
	{"the witness moves while the old one is off", func(w *world) {
		off(w.w)
		copied := w.snapshotWitness()
		w.await("a is solo", 15*second, w.solo)
		copied.boot()
		copied.redirect(true, w.a, w.b)

		w.a.rearms()
		off(w.a)
		w.b.takesOver(3 * second)
	}},
	{"a split ends with node replace", func(w *world) {
		w.splitCluster()
		w.recoverFromCopy()
		w.require(w.primary() == w.b, "the side with the majority wasn't kept")
		w.a.requireLostWrites()
	}},
	{"a split ends with node replace, although the other side has a later epoch", func(w *world) {
		w.splitCluster()
		for range 2 {
			w.a.kill(false)
			w.a.start()
			w.a.takesOver(time.Minute)
		}

		w.heal()
		w.copied.redirect(true, w.a)
		w.recoverFromCopy()
		w.require(w.primary() == w.b, "the side with the majority wasn't kept")
		w.a.requireLostWrites()
	}},
	{"a split between equal runs ends with serve --alone", func(w *world) {
		w.splitCluster()
		w.w.kill(false)
		w.w.start()
		w.sleep(5 * second)

		w.heal()
		w.await("both witnesses are void", 20*second, func() bool { return w.w.isVoid() && w.copied.isVoid() })
		w.staysUnavailable(5 * second)
		w.a.refusesToServeAlone("stop kineshim on b")

		w.recoverFromCopy()
		w.b.requireLostWrites()
	}},
	{"a split is found although the primary lost power right after going solo", func(w *world) {
		copied := w.snapshotWitness()
		w.locked(func() { w.check.permitSplit("a is off, and b doesn't reach the original") })
		w.cutBetween(w.a, w.b)
		w.cutBetween(w.b, w.w)
		w.catch("a is solo", w.solo)
		w.catch("a writes", w.a.writes())
		off(w.a, w.w)

		copied.boot()
		copied.redirect(true, w.b)
		w.b.takesOver(20 * second)

		w.recoverFromCopy()
		w.require(len(w.check.split.saved) > 0, "no server has saved lost writes")
	}},
}

// meetCopyWithoutOriginal makes b dial the copy, and lose the original.
func (w *world) meetCopyWithoutOriginal(copied *witnessCopy) {
	w.cutBetween(w.b, w.w)
	w.sleep(link.MaxSilence + 3*second)
	w.require(!w.b.countsOnWitness(), "b still counts on the original")

	copied.boot()
	copied.redirect(true, w.b)
}

// splitCluster makes a serve with the original, and b with a copy.
func (w *world) splitCluster() {
	copied := w.snapshotWitness()
	w.locked(func() { w.check.permitSplit("b reaches neither a nor the original") })
	w.cutBetween(w.a, w.b)
	w.meetCopyWithoutOriginal(copied)

	w.b.takesOver(20 * second)
	w.a.takesOver(5 * second)
	w.sleep(2 * second)
}

// countsOnWitness reports whether the server's last probe of the witness has succeeded.
func (m *machine) countsOnWitness() bool { return m.process.voter.Status().Probes["w"].LastSucceeded }

func (m *machine) requireLostWrites() {
	state := m.status().Member(m.name).GetState()
	m.w.require(state.LostWrites != "" && state.LostWritesDoubt == pb.DoubtNone,
		"%s reports the lost writes %q with the doubt %q", m.name, state.LostWrites, state.LostWritesDoubt)
}

func (m *machine) refusesToServeAlone(because string) {
	preview, err := m.process.control.PreviewAlone(m.process.ctx, &pb.PreviewAloneRequest{})
	m.w.require(err == nil && !preview.Possible && !preview.Safe && strings.Contains(preview.Reason, because),
		"PreviewAlone() = %v, %v; want an unsafe refusal with %q", preview, err, because)
}
