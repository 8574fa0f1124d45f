package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// Calls between the nodes get 15 s to finish after a renewal. When the first renewal's period ends,
// that must not end the calls that the second has outdated, such as the takeover of an upgrade.
func TestRenewal_KeepsGracePeriodAfterAnother(t *testing.T) {
	t.Parallel()
	testenv.Long(t, "cluster-test")
	const grace = 15 * time.Second
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	primary := r.primary(t)
	renew := func() {
		must(t, prints(r.shimctlCommand(ctx, primary, "certificates", "renew"), 0, "has a new certificate authority"))
	}
	renew()
	time.Sleep(grace / 3)

	call, err := proto.NewPeerClient(r.dialAsPeer(t, primary)).Migrate(ctx) // it waits for a request that never comes
	must(t, err)

	began := time.Now()
	renew()
	_, err = call.Recv()
	if lasted := time.Since(began); lasted < grace || ctx.Err() != nil {
		t.Errorf("the call ended %s after the second renewal began: %v", lasted, err)
	}
}

func TestRenewal_FailsWhileOldKeysAreValid(t *testing.T) {
	t.Parallel()
	testenv.Long(t, "cluster-test")
	const stillValid = "old keys are still valid"
	r, _ := ownCluster(t, func(*cluster.Options) {})
	primary := r.primary(t)
	old := r.authority(t, primary)
	must(t, r.KillNode(cluster.Witness))

	must(t, prints(r.shimctlCommand(t.Context(), primary, "certificates", "renew"), 1, stillValid))
	must(t, prints(r.shimctlCommand(t.Context(), primary, "status"), 3, stillValid))
	if !r.authority(t, primary).Equal(old) {
		t.Fatal("the CA has changed without the witness")
	}

	r.start(t, cluster.Witness)
	r.eventually(t, "the renewal ends by itself", func(ctx context.Context) error {
		out, err := r.shimctlCommand(ctx, primary, "status").CombinedOutput()
		if err != nil || strings.Contains(string(out), stillValid) || r.authority(t, primary).Equal(old) {
			return fmt.Errorf("status: %v: %s", err, out)
		}
		return nil
	})
}
