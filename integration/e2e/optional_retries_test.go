package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

// shortStableAfter replaces the ten minutes for which a retried part must run.
const shortStableAfter = 15 * time.Second

// fatalBugs shorten the waits, and add two bugs that are no panics of a part, while a file with their name
// exists: one that the trace names, and one that it doesn't.
var fatalBugs = []cluster.Replacement{
	{File: "internal/process/optional/history.go",
		Old: "StableAfter = 10 * time.Minute", New: fmt.Sprintf("StableAfter = time.Duration(%d)", shortStableAfter)},
	injectAt("backup", "map", `m := map[int]int{}
		write := func() { for i := 0; ; i++ { m[i%8] = i } }
		go write()
		write()`),
	injectAt("workloads", "timer", `time.AfterFunc(0, func() { panic("injected") })`),
}

func injectAt(part, name, code string) cluster.Replacement {
	site := panicSites[part]
	return cluster.Replacement{File: site.file, Old: site.signature, New: site.signature +
		fmt.Sprintf(` if _, err := injected.Stat(injected.Getenv("PANIC_DIR") + "/%s"); err == nil { %s };`, name, code)}
}

func (r *crashRig) retries(t *testing.T, node string) int {
	log, err := os.ReadFile(r.LogPath(node))
	must(t, err)
	return strings.Count(string(log), "retrying an optional part")
}

// awaitAllParts waits until the node's retries have succeeded.
func (r *crashRig) awaitAllParts(ctx context.Context, t *testing.T, node string) {
	t.Helper()
	testenv.Within(t, armWithin+3*shortStableAfter, node+" runs all parts", func() error {
		st, err := r.Status(ctx, node)
		if c := cluster.Condition(st, healthcode.PartLeftOut, node); err != nil || c.Status != health.OK {
			return fmt.Errorf("%s is %s: %q, %v", c.Key(), c.Status, c.Details, err)
		}
		return nil
	})
}

func TestOptionalParts_FatalErrorsAndRetries(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	if engine() == config.EngineKine {
		t.Skip("backups need the native engine")
	}
	t.Parallel()
	r, ctx := newCrashRig(t, fatalBugs...)
	const a, b = cluster.A, cluster.B

	setup := []string{"backup", "setup", filepath.Join(sharedDir(t), "backup"), "--same-disk", "--interval", "1s"}
	must(t, prints(r.shimctlCommand(ctx, a, setup...), 0))

	t.Log("concurrent map writes in one part of both servers leave out only that part")
	r.inject(t, a, "map")
	r.inject(t, b, "map")
	r.awaitLeftOut(ctx, t, a, "backup")
	r.awaitLeftOut(ctx, t, b, "backup")
	must(t, r.WaitArmed(ctx))

	t.Log("the primary's pause is over, but the standby doesn't run the part")
	must(t, r.Stop(ctx, b)) // so that a restarts as the primary
	r.retrySoon(ctx, t, a, "backup", 0)
	must(t, r.Start(ctx, b))
	must(t, r.WaitArmed(ctx))
	time.Sleep(shortStableAfter + 3*time.Second) // to show that a doesn't retry

	t.Log("the standby's retry crashes only the standby")
	r.retrySoon(ctx, t, b, "backup", 0)
	r.awaitCrash(t, b)
	r.awaitLeftOut(ctx, t, b, "backup")
	must(t, r.WaitArmed(ctx))
	if onA, onB := r.retries(t, a), r.retries(t, b); onA != 0 || onB != 1 || r.Primary(ctx) != a {
		t.Fatalf("a has retried %d times, b %d times, and %s is the primary; want 0, 1 and a", onA, onB, r.Primary(ctx))
	}

	t.Log("without the bug, the primary follows the standby")
	r.inject(t, a)
	r.inject(t, b)
	r.retrySoon(ctx, t, b, "backup", 0)
	r.awaitAllParts(ctx, t, b)
	r.awaitAllParts(ctx, t, a)

	t.Log("crashes of unknown cause leave out all parts but the alarms, on both servers")
	r.inject(t, a, "timer")
	r.inject(t, b, "timer")
	r.awaitLeftOut(ctx, t, a, partNames[1:]...)
	r.awaitLeftOut(ctx, t, b, partNames[1:]...)
	must(t, r.WaitArmed(ctx))
	r.create(t, a, "/after")
	r.awaitAlarm(t, "perhaps because of an optional part", cluster.Nodes...)

	r.inject(t, b)
	r.followRemedy(ctx, t, b)
}
