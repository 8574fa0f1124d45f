package e2e

import (
	"context"
	"errors"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

// shutDown runs shimctl shutdown on the nodes at once, and checks that no PostgreSQL is left.
func (r *rig) shutDown(ctx context.Context, t *testing.T, duration, want string, on ...string) {
	t.Helper()
	results := make(chan error)
	for _, node := range on {
		go func() { results <- prints(r.shimctlCommand(ctx, node, "shutdown", "--for", duration), 0, want) }()
	}
	var err error
	for range on {
		err = errors.Join(err, <-results)
	}
	must(t, err)
	for _, node := range cluster.DataNodes {
		if pids := r.PostgresPIDs(node); len(pids) > 0 {
			t.Errorf("PostgreSQL is still running on %s: %v", node, pids)
		}
	}
}

func TestShutdown_ResumesAfterPowerCut(t *testing.T) {
	r := armed(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*armWithin)
	defer cancel()
	l := r.startLoad(t)
	primary := r.primary(t)
	standby := cluster.Other(primary)
	before, err := r.Status(ctx, primary)
	must(t, err)

	r.shutDown(ctx, t, "1h", "Both data nodes have stopped", standby)
	r.shutDown(ctx, t, "1h", "Both data nodes have stopped", primary)
	must(t, prints(r.shimctlCommand(ctx, primary, "status"), 1, "stopped by shimctl shutdown until"))
	for _, node := range cluster.Nodes {
		must(t, r.KillNode(node))
	}

	must(t, r.StartAll(ctx))
	l.finish(t)
	after, err := r.Status(ctx, primary)
	must(t, err)
	// The primary's restart begins one epoch.
	if after.GetPrimary() != before.GetPrimary() || after.GetEpoch() != before.GetEpoch()+1 {
		t.Errorf("%s is the primary of epoch %d; before, it was %s in epoch %d",
			after.GetPrimary(), after.GetEpoch(), before.GetPrimary(), before.GetEpoch())
	}
}

func TestShutdown_ResumesIfPowerStaysOn(t *testing.T) {
	r := armed(t)
	l := r.startLoad(t)
	r.shutDown(t.Context(), t, "2s", "Both data nodes have stopped", cluster.DataNodes...)
	l.finish(t)
}

func TestShutdown_WithMembersDown(t *testing.T) {
	testenv.Long(t, "cluster-test")
	r := armed(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*armWithin)
	defer cancel()
	l := r.startLoad(t)
	primary := r.primary(t)
	standby := cluster.Other(primary)

	// The record stays paired, so the standby serves if the primary doesn't return.
	r.shutDown(ctx, t, "1h", "Both data nodes have stopped", primary)
	must(t, r.KillNode(primary))
	must(t, r.Stop(ctx, standby))
	must(t, r.Start(ctx, standby))
	l.waitWrite(t, standby, armWithin)

	must(t, r.KillNode(cluster.Witness))
	r.shutDown(ctx, t, "1h", "The other one did not confirm", standby)
	must(t, r.KillNode(standby))
	must(t, r.StartAll(ctx))
	l.finish(t)
}
