package upgrade

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

// The limit is 16 MiB, or about 25,000 of these keys. The release has 30,000, and doesn't report that its
// server is the small one.
func TestMemoryLimit_UpgradeGrantsOneTenthOnce(t *testing.T) {
	testenv.Long(t, "upgrade-test")
	testenv.Root(t)
	const large, small = cluster.A, cluster.B
	mounts, err := cluster.WithMemory(filepath.Join(t.TempDir(), "meminfo"), 64<<20)
	must(t, err)
	r := createdBy(t, releaseNamed("0.7.0"), func(o *cluster.Options) {
		o.Mounts = map[string][]cluster.Mount{small: mounts}
	})
	ctx := t.Context()
	keys := clusterload.Filler{Prefix: "/" + strings.Repeat("n", 517)}
	must(t, keys.Add(ctx, r.clients[small], 30_000))

	serveOn := func(node string) {
		r.waitArmed(t)
		if r.primary(t) != node {
			r.switchover(t, node)
			r.waitArmed(t)
		}
	}
	r.change(t, large, r.now)
	serveOn(large)
	must(t, keys.Add(ctx, r.clients[large], 1000))
	serveOn(small) // the release opens the table with the new columns
	must(t, keys.Add(ctx, r.clients[large], 1000))

	r.change(t, small, r.now)
	for _, node := range []string{large, small} {
		serveOn(node)
		must(t, r.WaitStatus(ctx, node, "it warns", cluster.Failing(healthcode.KeysNearLimit, "")))
		must(t, keys.Add(ctx, r.clients[node], 300))
	}

	err = keys.Add(ctx, r.clients[small], 5000)
	if !errors.Is(err, rpctypes.ErrNoSpace) || keys.Count < 32_800 || keys.Count > 33_200 {
		t.Errorf("error %v after %d keys; want NOSPACE at 33,000", err, keys.Count)
	}
}
