package e2e

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
)

// The primary is stopped or killed under load, and again at a random moment of its return.
// KINESHIM_SEED selects other histories.
func TestInterruptedRejoin_IsNoDamage(t *testing.T) {
	const cycles, returnMillis = 20, 900
	seed, _ := strconv.ParseUint(os.Getenv("KINESHIM_SEED"), 10, 64) // 0 by default
	random := rand.New(rand.NewPCG(seed, 0))

	r, ctx := ownCluster(t, func(*cluster.Options) {})
	l := r.startLoad(t)
	interrupt := func(node string) {
		if random.IntN(3) == 0 {
			t.Log("kill", node)
			must(t, r.KillNode(node))
		} else {
			t.Log("stop", node)
			must(t, r.Stop(ctx, node))
		}
	}

	for i := 0; i < cycles && !t.Failed(); i++ {
		former := r.primary(t)
		interrupt(former)
		l.waitPrimaryIs(t, cluster.Other(former))

		r.start(t, former)
		l.run(time.Duration(random.IntN(returnMillis)) * time.Millisecond)
		interrupt(former)

		r.start(t, former)
		r.rejoinsCalmly(ctx, t, former)
	}
	l.finish(t)
}
