package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kineshim/failover/control"
	"kineshim/failover/state"
	"kineshim/testkit/testenv"
)

// shutdownScenarios are about shimctl shutdown, mostly while the witness is down.
var shutdownScenarios = []scenario{
	{"the standby resumes after a shutdown without the witness", func(w *world) {
		w.loseWitness()
		s := w.newShutdown()
		s.begin(w.a)
		s.endsWithin(second)
		s.names("")
		w.b.resumesWithWitness()
	}},
	{"the primary resumes after a shutdown without the witness", func(w *world) {
		w.loseWitness()
		s := w.newShutdown()
		s.begin(w.b)
		s.endsWithin(second)
		s.names("")

		on(w.a, w.w)
		w.staysUnavailable(w.timing.RestartWait - second)
		w.a.resumesWithWitness()
	}},
	{"both servers resume without the witness after a shutdown", func(w *world) {
		w.loseWitness()
		s := w.newShutdown()
		s.begin(w.a, w.b)
		s.endsWithin(second)

		on(w.a, w.b)
		w.a.takesOver(5 * second)
		w.stays("the record says solo", 5*second, w.solo)
		off(w.b)
		w.a.takesOver(5 * second)
	}},
	{"the witness counts as lost while a shutdown stops the primary", func(w *world) {
		s := w.newShutdown()
		s.partsTake = w.timing.WitnessLostAfter + 5*second
		s.begin(w.a)
		w.stays("failover is armed", second, w.armed)

		off(w.w)
		s.endsWithin(3 * s.partsTake)
		s.names("")
		w.b.resumesWithWitness()
	}},
	{"the primary is going solo as a shutdown's checkpoint ends", func(w *world) {
		off(w.w)
		healDisk := w.b.slowDisk(100 * ms)
		w.catch("a goes solo", w.a.wants("go-solo"))

		s := w.newShutdown()
		s.checkpointTakes = 0
		s.begin(w.a)
		s.endsWithin(4 * second)
		s.names("")
		healDisk()
		w.b.resumesWithWitness()
	}},
	{"the standby fails during a shutdown's checkpoint", func(w *world) {
		w.loseWitness()
		s := w.newShutdown()
		s.checkpointTakes = 8 * second
		s.begin(w.a)
		w.sleep(second)

		off(w.b)
		w.sleep(2 * second)
		w.a.takesOver(3 * second)
		s.endsWithin(s.checkpointTakes)
		s.names("a")
		w.a.resumesWithWitness()
	}},
	{"a shutdown doesn't pair with a standby that is behind", func(w *world) {
		w.loseWitness()
		w.b.change(func() { w.b.pg.frozen++ })
		w.sleep(2 * second)
		w.a.takesOver(5 * second)

		s := w.newShutdown()
		s.begin(w.b)
		w.await("a's PostgreSQL has stopped", 4*second, func() bool { return !w.a.pg.up })
		w.b.change(func() { w.b.pg.frozen-- })
		s.endsWithin(second)
		s.names("a")

		on(w.b, w.w)
		w.staysUnavailable(2 * w.timing.RestartWait)
		w.a.resumesWithWitness()
	}},
	{"a shutdown doesn't wait for a standby that is down", func(w *world) {
		w.loseStandby()
		off(w.w)
		s := w.newShutdown()
		s.begin(w.a)
		s.endsWithin(3 * second)
		s.names("a")
		w.a.resumesWithWitness()
	}},
	{"a shutdown's pairing isn't stored by the standby", func(w *world) {
		w.loseWitness()
		w.add(fault{kind: "read-only", node: 1, lasts: 20 * second, cue: "pair"})
		s := w.newShutdown()
		s.begin(w.a)
		s.endsWithin(10 * second)
		s.names("a")
		w.a.resumesWithWitness()
	}},
	{"a shutdown names the primary while failover is paused", func(w *world) {
		w.a.setPaused(true, 0)
		w.await("failover is paused", second, func() bool { return w.record().Paused })
		s := w.newShutdown()
		s.begin(w.b)
		s.endsWithin(second)
		s.names("a")

		on(w.b, w.w)
		w.staysUnavailable(2 * w.timing.RestartWait)
		w.a.resumesWithWitness()
	}},
	{"a shutdown's pairing starts no automatic switchover", func(w *world) {
		w.loseWitness()
		w.a.suffer("vip-down", 20*second)
		w.sleep(10 * second)

		s := w.newShutdown()
		s.partsTake = 2 * second
		s.begin(w.a)
		s.endsWithin(5 * second)
		s.names("")
		w.require(w.primary() == w.a, "b has taken over")
	}},
	{"a primary doesn't stop in a shutdown without the witness", func(w *world) {
		w.loseWitness()
		w.tasks.Go(func() { control.PairForShutdown(w.a.process.agent.Node) })
		w.await("the record is paired", second, w.paired)
		w.stays("failover isn't armed", 5*second, func() bool { return !w.armed() })

		w.await("the record says solo", state.ShutdownWaiverTimeout, w.solo)
		off(w.b)
		w.a.takesOver(5 * second)
	}},
	{"the standby gives up on a primary that is slow to shut down", func(w *world) {
		w.loseWitness()
		s := w.newShutdown()
		s.partsTake = 50 * second
		s.begin(w.a)
		w.await("the record is paired", second, w.paired)

		s.endsWithin(time.Minute)
		s.names("a")
		w.a.resumesWithWitness()
	}},
}

// Whenever a server fails, no write is lost, and what the other one reports is true.
func TestShutdown_ServerFailsAtEachStep(t *testing.T) {
	testenv.Slow(t, "simulates many shutdowns")

	const a, b = 0, 1
	type step struct {
		on  int
		cue string
	}
	always := []step{
		{a, cueBegun}, {b, cueBegun}, {a, cueCheckpointed}, {a, cueTurn}, {a, cueAgentStopped}, {b, cueTurn},
		{b, cueAgentStopped},
	}
	witnesses := []struct {
		state string
		lose  func(*world)
		steps []step
	}{
		{"up", func(*world) {}, always},
		{"lost", (*world).loseWitness, slices.Concat(always, []step{{a, "pair"}})},
		{"about to count as lost", func(w *world) {
			off(w.w)
			w.sleep(w.timing.WitnessLostAfter - w.random(300*ms))
		}, always},
	}

	seed := envNumber(t, "SIM_SEED", 1)
	rng := rand.New(rand.NewPCG(seed, 0))
	for _, witness := range witnesses {
		for _, step := range witness.steps {
			for victim, role := range []string{"primary", "standby"} {
				failure := fault{
					kind: pick(rng, "power", "kill"), node: victim, lasts: forever, by: step.on, cue: step.cue,
					late: 2 * ms,
				}
				commandOn, returns := pick(rng, a, b), pick(rng, a, b)

				run := func(w *world) {
					witness.lose(w)
					w.add(failure)
					w.sleep(0)
					w.shutDownDespiteFailure(w.machines[commandOn], w.machines[returns])
				}
				name := fmt.Sprintf("witness %s/%s at %c's %s", witness.state, role, "ab"[step.on], step.cue)
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					scenario{t.Name(), run}.simulate(t, seed, nil)
				})
			}
		}
	}
}

// shutDownDespiteFailure runs the command while a fault waits for its cue. Then it starts the witness
// with one server: the one that was named, or else the given one.
func (w *world) shutDownDespiteFailure(commandOn, returns *machine) {
	s := w.newShutdown()
	s.begin(commandOn)
	s.endsWithin(10 * second)
	w.sleep(second) // the fault may come a moment after the last step
	w.require(len(w.traps) == 0, "the step was never reached")
	w.require(len(s.results) > 0, "no node has finished the shutdown")

	for m, result := range s.results {
		needless := result.GetOtherStopped() && w.paired() && result.GetMustReturn() != ""
		w.require(!needless, "%s says that %s must return, but the record is paired", m.name, result.GetMustReturn())

		if named := w.named(result.GetMustReturn()); named != nil {
			returns = named
		}
	}
	returns.resumesWithWitness()
}
