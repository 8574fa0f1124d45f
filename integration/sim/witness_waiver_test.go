package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"kineshim/failover/state"
	pb "kineshim/proto"
	"kineshim/testkit/testenv"
)

// waiverScenarios are about planned handovers and shutdowns while the witness is down.
var waiverScenarios = slices.Concat(shutdownScenarios, []scenario{
	{"both servers reboot in turn without the witness", func(w *world) {
		w.loseWitness()
		for _, primary := range []*machine{w.a, w.b} {
			primary.stop(8 * second)
			w.await(primary.name+" has stopped", 3*second, primary.stopped)
			w.sleep(3 * second)
			primary.other().takesOver(second)
			w.stays("the record says solo", 12*second, w.solo)
		}
	}},
	{"an operator switches over and back without the witness", func(w *world) {
		w.loseWitness()
		for _, standby := range []*machine{w.b, w.a} {
			standby.promote()
			standby.takesOver(3 * second)
			w.stays("the record says solo", 6*second, w.solo)
		}

		off(w.b)
		w.a.takesOver(5 * second)
	}},
	{"kineshim's own switchovers need the witness", func(w *world) {
		w.loseWitness()
		w.a.change(func() { w.a.vipDown++ })
		w.b.command(0, func(ctx context.Context, p *process) bool {
			_, err := p.control.Promote(ctx, &pb.PromoteRequest{Node: "b", Why: "k3s has failed"})
			return err == nil
		})

		w.stays("a is solo", 15*second, func() bool { return w.solo() && w.primary() == w.a })
		w.a.change(func() { w.a.vipDown-- })
	}},
	{"a standby that is behind gets no handover without the witness", func(w *world) {
		w.loseWitness()
		w.b.change(func() { w.b.pg.frozen++ })
		w.sleep(2 * second)
		w.a.takesOver(5 * second)

		w.b.promote()
		w.stays("the record says solo", 2*second, w.solo)
		w.a.stop(10 * second)
		w.await("a has stopped", second, w.a.stopped)
		w.b.change(func() { w.b.pg.frozen-- })
	}},
	{"an unused pairing without the witness expires", func(w *world) {
		off(w.w)
		w.sleep(2 * second)
		w.a.process.agent.Update(func(s *state.State, now time.Time) {
			s.Requests.WaiveWitness(now.Add(2*second - state.SwitchoverTimeout))
		})

		w.await("solo before the witness counts as lost", 3*second, w.solo)
	}},
	{"the standby's PostgreSQL hangs in a handover without the witness", func(w *world) {
		w.loseWitness()
		w.b.promote()
		w.catch("a pairs", w.a.wants("pair"))
		w.b.change(func() { w.b.pg.frozen++ })
		w.catch("the record is paired", func() bool { return !w.solo() })

		w.await("the record says solo", state.SwitchoverTimeout+second, w.solo)
		w.a.takesOver(5 * second)
		w.b.change(func() { w.b.pg.frozen-- })
	}},
	{"the whole site is shut down without the witness", func(w *world) {
		w.loseWitness()
		w.a.stop(10 * second)
		w.sleep(w.random(20 * ms))
		w.b.stop(10 * second)

		w.await("both have stopped", 3*second, func() bool { return w.a.stopped() && w.b.stopped() })
	}},
})

// No write is lost, and the two servers recover without the witness and without an operator.
func TestWitnessWaiver_ServerFailsAtEachStep(t *testing.T) {
	testenv.Slow(t, "simulates many handovers")

	const a, b = 0, 1
	steps := []struct {
		on   int
		rule string
	}{
		{a, "pair"}, {a, "drain"}, {a, "relieve"}, {a, "step-down"},
		{b, "freeze"}, {b, "take-over"}, {b, "promote"}, {b, "record-timeline"},
	}

	seed := envNumber(t, "SIM_SEED", 1)
	for i, step := range steps {
		for victim, role := range []string{"primary", "standby"} {
			run := func(w *world) {
				w.loseWitness()
				if (seed+uint64(i))%2 == 0 {
					w.b.promote()
				} else {
					w.a.stop(3 * second)
				}

				w.catch(step.rule, w.machines[step.on].wants(step.rule))
				w.sleep(w.random(2 * ms))
				off(w.machines[victim])
				w.sleep(3 * second)
				on(w.machines[victim])

				w.await("a server writes", time.Minute, w.writes())
				w.await("the record says solo", state.SwitchoverTimeout, w.solo)
				w.require(w.check.forced == 0, "an acknowledged write was lost")
			}

			t.Run(fmt.Sprint(role, " at ", step.rule), func(t *testing.T) {
				t.Parallel()
				scenario{t.Name(), run}.simulate(t, seed, nil)
			})
		}
	}
}
