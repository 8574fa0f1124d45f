package upgrade

import (
	"slices"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
)

// Without the witness, only a new primary pairs for a shutdown. A new standby reports that an older
// one hasn't.
func TestShutdown_WithoutWitnessBesideRelease(t *testing.T) {
	lastWithoutPairing := Releases[slices.IndexFunc(Releases, func(r Release) bool { return r.Name == "0.6.0" })]

	for _, c := range []struct {
		name, upgraded, returns string
		namesPrimary            bool
	}{
		{"older standby", cluster.A, cluster.B, false},
		{"older primary", cluster.B, cluster.A, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := createdBy(t, lastWithoutPairing)
			r.change(t, c.upgraded, r.now)
			r.waitArmed(t)
			if r.primary(t) != cluster.A {
				r.switchover(t, cluster.A)
				r.waitArmed(t)
			}

			l := r.startLoad(t)
			must(t, r.KillNode(cluster.Witness))
			r.waitStatus(t, cluster.A, "a is solo, and commits wait for b", func(s *proto.StatusResponse) bool {
				return s.GetMode() == proto.ModeSolo && s.GetSynchronous()
			})

			// The older node begins the shutdown. The repeated command only gets the newer one's result.
			var out string
			for _, node := range []string{cluster.Other(c.upgraded), c.upgraded} {
				var err error
				out, err = output(t.Context(), r.runs(node).Shimctl, "--socket", r.SocketPath(node), "shutdown")
				must(t, err)
				if !strings.Contains(out, "Both data nodes have stopped") {
					t.Errorf("shimctl on %s doesn't confirm that both have stopped:\n%s", node, out)
				}
			}
			if strings.Contains(out, cluster.A+" must return") != c.namesPrimary {
				t.Errorf("want the primary named: %v; got:\n%s", c.namesPrimary, out)
			}

			for _, node := range cluster.DataNodes {
				must(t, r.KillNode(node))
			}
			must(t, r.Start(t.Context(), cluster.Witness))
			must(t, r.Start(t.Context(), c.returns))
			l.waitWrite(t, c.returns, l.Now())

			must(t, r.Start(t.Context(), cluster.Other(c.returns)))
			r.waitArmed(t)
			l.finish(t)
		})
	}
}
