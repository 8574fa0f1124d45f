package e2e

import (
	"context"
	"maps"
	"testing"

	"kineshim/integration/harness/cluster"
)

// After the whole cluster was stopped, another process can start it again, with its data and ports.
func TestStoppedCluster_Resumes(t *testing.T) {
	r := armed(t)
	l := r.startLoad(t)
	must(t, l.Halt())
	l.Gates()
	ctx, cancel := context.WithTimeout(t.Context(), 2*armWithin)
	defer cancel()
	must(t, l.ReadAll(ctx, r.clients.Endpoint(cluster.A), l.Prefix, 0))
	must(t, r.StopAll(ctx))
	for _, node := range cluster.Nodes {
		if pids := r.PIDs(node); len(pids) > 0 {
			t.Errorf("processes of %s are left: %v", node, pids)
		}
	}

	urls := map[string]string{cluster.A: r.ClientURL(cluster.A), cluster.B: r.ClientURL(cluster.B)}
	again, err := cluster.New(ctx, r.Dir(), cluster.Options{Binaries: shared.binaries, Engine: engine(), JSONLogs: true})
	must(t, err)
	must(t, r.Abandon()) // closes its connections; its processes have stopped
	r.Cluster = again
	if got := map[string]string{cluster.A: again.ClientURL(cluster.A),
		cluster.B: again.ClientURL(cluster.B)}; !maps.Equal(got, urls) {
		t.Errorf("the ports changed: %v, before %v", got, urls)
	}
	must(t, again.CheckPorts())
	must(t, r.StartAll(ctx))
	must(t, r.WaitArmed(ctx))
	for _, w := range l.Check(t.Context()) {
		t.Error(w)
	}
}
