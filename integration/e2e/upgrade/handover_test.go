package upgrade

import (
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
)

// The standby needs nothing new for a handover without the witness.
func TestHandover_WithoutWitnessToRelease(t *testing.T) {
	r := createdBy(t, Previous)
	r.change(t, cluster.A, r.now)
	r.waitArmed(t)
	l := r.startLoad(t)

	switchOver := func() { must(t, r.Switchover(t.Context(), cluster.B)) }
	restart := func() {
		must(t, r.Stop(t.Context(), cluster.A))
		r.waitStatus(t, cluster.B, "b has no majority", func(s *proto.StatusResponse) bool { return s.GetLeader() == "" })
		l.waitWrite(t, cluster.B, l.Now())
		must(t, r.Start(t.Context(), cluster.A))
	}

	for _, handOver := range []func(){switchOver, restart} {
		if r.primary(t) != cluster.A {
			r.switchover(t, cluster.A)
			r.waitArmed(t)
		}
		must(t, r.KillNode(cluster.Witness))
		r.waitStatus(t, cluster.A, "a is solo, and commits wait for b", func(s *proto.StatusResponse) bool {
			return s.GetMode() == proto.ModeSolo && s.GetSynchronous()
		})

		handOver()
		l.waitWrite(t, cluster.A, l.Now())
		r.waitStatus(t, cluster.B, "b is solo", func(s *proto.StatusResponse) bool {
			return s.GetMode() == proto.ModeSolo && s.GetPrimary() == cluster.B
		})

		must(t, r.Start(t.Context(), cluster.Witness))
		r.waitArmed(t)
	}
	l.finish(t)
}
