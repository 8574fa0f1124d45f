package e2e

import (
	"testing"
	"time"

	"google.golang.org/grpc"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/pki"
	"kineshim/internal/pki/grpctls"
	"kineshim/proto"
	"kineshim/raftwitness/member"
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

	standby := r.DataDir(cluster.Other(primary))
	id, err := member.LoadIdentity(standby)
	must(t, err)
	credentials, err := id.LoadCredentials(standby)
	must(t, err)
	address := newIntruder(t, r).addressOf(primary, func(p cluster.Ports) int { return p.Peer })
	conn, err := grpc.NewClient(address,
		grpc.WithTransportCredentials(grpctls.Credentials(credentials.Client(func(pki.ID) error { return nil }))))
	must(t, err)
	defer conn.Close()
	call, err := proto.NewPeerClient(conn).Migrate(ctx) // it waits for a request that never comes
	must(t, err)

	began := time.Now()
	renew()
	_, err = call.Recv()
	if lasted := time.Since(began); lasted < grace || ctx.Err() != nil {
		t.Errorf("the call ended %s after the second renewal began: %v", lasted, err)
	}
}
