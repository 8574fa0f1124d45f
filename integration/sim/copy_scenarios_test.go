package sim

import (
	"strings"
	"testing"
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
	{"a split between equal runs leaves at most one majority", func(w *world) {
		w.splitCluster()
		w.w.restartVoter()

		w.heal()
		w.await("a witness is void", 20*second, func() bool { return w.w.isVoid() || w.copied.isVoid() })
		w.recoverFromCopy()
	}},
	{"a split without a majority ends with serve --alone", func(w *world) {
		w.splitCluster()
		w.heal()
		off(w.w, w.copied.machine)

		w.await("both servers report the split", splitShowsWithin, w.bothReportSplit)
		w.sleep(second)
		w.staysUnavailable(5 * second)
		w.a.refusesToServeAlone("stop kineshim on b")

		w.followSplitAdvice()
		w.recoverFromCopy()
		w.b.requireLostWrites()
	}},
	{"a server returns without its witness, and with the longer log", func(w *world) {
		w.splitCluster()
		w.b.outgrows(w.a)
		w.b.returnsWithout(w.copied.machine)
	}},
	{"a server returns without its witness, and with the shorter log", func(w *world) {
		w.splitCluster()
		w.a.outgrows(w.b)
		w.b.returnsWithout(w.copied.machine)
	}},
	{"a server returns without its witness, whose run is equal", func(w *world) {
		w.splitCluster()
		w.w.restartVoter()
		w.b.returnsWithout(w.copied.machine)
	}},
	{"a server returns without its witness, whose run is older", func(w *world) {
		w.splitCluster()
		w.a.returnsWithout(w.w)
	}},
	{"a server returns before the other one's witness has applied anything", func(w *world) {
		copied := w.snapshotWitness()
		w.locked(func() { w.check.permitSplit("b reaches neither a nor the original") })
		w.cutBetween(w.a, w.b)
		w.cutBetween(w.b, w.w)
		w.catch("a is solo", w.solo)
		off(w.w)

		copied.boot()
		copied.redirect(true, w.b)
		w.b.takesOver(20 * second)

		w.heal()
		off(copied.machine)
		w.cutBetween(w.a, w.w)
		w.cutBetween(w.b, w.w)
		w.await("both servers report the split", splitShowsWithin, w.bothReportSplit)

		w.heal()
		w.cutBetween(w.a, w.w)
		copied.redirect(false, w.b)
		w.stays("the original isn't void", splitShowsWithin, func() bool { return !w.w.isVoid() })
		w.require(w.check.hasMet(w.b, w.w), "b hasn't met the original")

		w.b.returnsWithout(copied.machine)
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

// A witness on site calls the servers, so its hello may come before it has compared the histories.
func TestSplit_WitnessCallsServerThatIsBehind(t *testing.T) {
	scenario{run: func(w *world) {
		w.splitCluster()
		w.a.outgrows(w.b)

		w.heal()
		off(w.copied.machine)
		w.cutBetween(w.a, w.b)
		w.w.restartVoter()
		w.require(w.check.hasMet(w.b, w.w) && !w.w.isVoid(), "the original hasn't called b, or is void")

		w.b.returnsWithout(w.copied.machine)
	}}.simulate(t, envNumber(t, "SIM_SEED", 1), nil)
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
	if !w.remote {
		w.cutBetween(w.a, copied.machine) // it would call a, which reaches the original
	}
	w.meetCopyWithoutOriginal(copied)

	w.b.takesOver(20 * second)
	w.a.takesOver(5 * second)
	w.sleep(2 * second)
}

// restartVoter begins the witness's next run.
func (m *machine) restartVoter() {
	m.kill(false)
	m.start()
	m.w.sleep(5 * second)
}

// outgrows makes the Raft log of one side of a split longer than the other side's.
func (m *machine) outgrows(other *machine) {
	applied := func(m *machine) uint64 {
		_, index := m.process.voter.Record()
		return index
	}

	for applied(m) <= applied(other) {
		m.restartVoter()
		m.takesOver(time.Minute)
	}
}

// returnsWithout ends the partition of a split, just when the server's own witness loses power. The other
// server must keep serving, and the advice must be to keep its data.
func (m *machine) returnsWithout(lost *machine) {
	w, keeper, kept := m.w, m.other(), m.w.w
	if lost == w.w {
		kept = w.copied.machine
	}

	w.heal()
	off(lost)
	w.copied.redirect(kept != w.w, w.a, w.b)
	w.await("both servers report the split", splitShowsWithin, w.bothReportSplit)
	keeper.takesOver(splitShowsWithin)
	w.sleep(second)
	w.stays("only "+keeper.name+" serves", splitShowsWithin, func() bool { return keeper.serves() && !m.serves() })
	keeper.shows("shimctl node replace "+m.name, "--alone", "is serving")

	w.followSplitAdvice()
	keeper.rearms()
	w.require(!kept.isVoid(), "the remedy has voided the witness")
	w.recoverFromCopy()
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
