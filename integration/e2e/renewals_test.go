package e2e

import (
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
