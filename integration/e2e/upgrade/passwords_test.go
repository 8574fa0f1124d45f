package upgrade

import (
	"context"
	"strings"
	"testing"

	"kineshim/enroll/passwords"
	"kineshim/integration/harness/cluster"
	"kineshim/postgres"
	"kineshim/testkit/wait"
)

// renew renews the certificate authority through the node, and returns the passwords on which the
// data nodes then settle.
func (r *rig) renew(t *testing.T, via string) (settled postgres.Secrets) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	out, err := output(ctx, r.now.Shimctl, "--socket", r.SocketPath(via), "certificates", "renew")
	if err != nil || !strings.Contains(out, "has a new certificate authority") {
		t.Fatalf("certificates renew: %v: %s", err, out)
	}
	must(t, wait.Until(ctx, "the passwords settle", func() string {
		a, errA := passwords.Load(r.DataDir(cluster.A))
		b, errB := passwords.Load(r.DataDir(cluster.B))
		if settled = a; errA != nil || errB != nil || a != b || a.Next != nil {
			return "the data nodes have different ones"
		}
		return ""
	}))
	return settled
}

// Some releases rotate PostgreSQL's passwords after a renewal, and this version doesn't. A renewal
// completes whichever of the two is the primary.
func TestRenewal_CompletesBetweenVersions(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		help, _ := output(t.Context(), release.binaries(t).Shimctl, "--help") // an error lists no command either
		if !strings.Contains(help, "renew the certificate authority") {
			t.Skip("this release can't renew its certificate authority")
		}
		r := createdBy(t, release, func(o *cluster.Options) { o.Network, o.Extra = "", nil })
		l := r.startLoad(t)
		older := r.primary(t)
		newer := cluster.Other(older)
		l.change(t, newer, r.now)
		first, err := passwords.Load(r.DataDir(older))
		must(t, err)
		rotated := r.renew(t, older)
		t.Logf("the release has rotated the passwords: %t", rotated.Superuser != first.Superuser)
		r.switchover(t, newer)
		if kept := r.renew(t, older); kept.Superuser != rotated.Superuser {
			t.Error("this version has rotated the passwords")
		}
		l.kill(t, newer)
		l.finish(t)
	})
}
