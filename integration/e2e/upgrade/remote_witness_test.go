package upgrade

import (
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
)

// The release must see that the other server supports a remote witness, whichever is the primary.
func TestRemoteWitness_IsEnrolledBetweenVersions(t *testing.T) {
	for _, upgraded := range cluster.DataNodes {
		t.Run(upgraded, func(t *testing.T) {
			r := createdBy(t, Previous)
			r.change(t, upgraded, r.now)
			r.waitArmed(t)
			if r.primary(t) != cluster.A {
				r.switchover(t, cluster.A)
				r.waitArmed(t)
			}

			must(t, r.EnrollRemoteWitness(t.Context(), cluster.A))
			r.waitArmed(t)
		})
	}
}

// A restart of the witness must not look like a copy or a split to either version.
func TestRemoteWitness_RestartsBesideOneOlderMember(t *testing.T) {
	for _, older := range cluster.Nodes {
		t.Run(older, func(t *testing.T) {
			r := createdBy(t, Previous, func(o *cluster.Options) { o.RemoteWitness = true })
			for _, node := range cluster.Nodes {
				if node != older {
					r.change(t, node, r.now)
					r.waitArmed(t)
				}
			}
			l := r.startLoad(t)

			for range 2 { // so that an older server has both roles
				must(t, r.KillNode(cluster.Witness))
				must(t, r.Start(t.Context(), cluster.Witness))
				r.waitArmed(t)
				l.kill(t, r.primary(t))
			}

			for _, node := range cluster.DataNodes {
				r.waitStatus(t, node, "armed, without a split", func(s *proto.StatusResponse) bool {
					return s.GetArmed() && len(cluster.Self(s).GetSplitFrom()) == 0
				})
			}
			l.finish(t)
		})
	}
}
