package e2e

import (
	"context"
	"errors"
	"os/exec"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

func TestStatusCheck_ServerAndWitnessAgree(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	buildOnce(ctx, t)
	// A cluster on tmpfs is never healthy.
	c, err := cluster.NewTemp(ctx, cluster.Options{Binaries: shared.binaries, OnDisk: true})
	must(t, err)
	r := &rig{Cluster: c}
	defer r.destroy()
	must(t, r.StartAll(ctx))
	must(t, r.WaitArmed(ctx))
	primary := r.primary(t)
	standby := cluster.Other(primary)
	expect := func(code int, parts ...string) {
		t.Helper()
		r.eventually(t, parts[0], func(ctx context.Context) error {
			witness := exec.CommandContext(ctx, shared.binaries.Raftwitness, "status", "--check",
				"--config", r.configFile(cluster.Witness))
			server := r.shimctlCommand(ctx, standby, "status", "--check")
			return errors.Join(prints(server, code, parts...), prints(witness, code, parts...))
		})
	}
	must(t, r.Verify(ctx)) // instead of waiting for the first scrubs
	expect(0, "is up, and failover is armed", primary+" is the primary")
	r.reload(t, primary, "\nlog:", "\nmax_wait: 7s\nlog:", 0, "must be restarted")
	expect(3, "Needs attention", "max_wait")
	must(t, prints(r.shimctlCommand(ctx, standby, "wait"), 0, "warning: ", "max_wait"))
	must(t, r.Kill(primary))
	expect(3, "NOT ARMED", standby+" is the primary")
	must(t, r.StartAll(ctx))
	must(t, r.WaitArmed(ctx))
	must(t, r.Verify(ctx))
	expect(0, "is up, and failover is armed")
}
