package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
	"kineshim/testkit/program"
	"kineshim/testkit/wait"
)

// These measurements are for docs/understand/performance.md. make backup-test COST=1 runs them.

const costValueBytes = 500

// startForCost returns a cluster that backs up to a directory, and a connection to its primary.
func startForCost(t *testing.T) (*backedUp, *benchmark.Server) {
	if os.Getenv("KINESHIM_COST") != "1" {
		t.Skip("a measurement: make backup-test and make damage-test run it with COST=1")
	}
	r, _ := ownCluster(t, func(o *cluster.Options) { o.UnpacedScrubs = false })
	server, err := benchmark.Dial(strings.TrimPrefix(r.ClientURL(r.primary(t)), "http://"))
	must(t, err)
	t.Cleanup(server.Close)
	return &backedUp{rig: r, to: filepath.Join(sharedDir(t), "nas")}, server
}

// timed runs shimctl, and logs its time and memory, and by how much the uploader's memory grew.
func (b *backedUp) timed(t *testing.T, args ...string) {
	p := b.primary(t)
	resident := func() int64 {
		kB, _ := program.Number(b.PID(cluster.Other(p)), "status", "RssAnon:") // 0 if it has exited, and shimctl fails
		return kB
	}
	before, peak := resident(), int64(0)
	ctx, cancel := context.WithCancel(t.Context())
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for wait.For(ctx, 50*time.Millisecond) {
			peak = max(peak, resident())
		}
	})
	cmd, began := b.shimctlCommand(ctx, p, append([]string{"backup"}, args...)...), time.Now()
	out, err := cmd.CombinedOutput()
	cancel()
	if sampling.Wait(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	t.Logf("%s: %.1f s; shimctl %d MB; the standby's kineshim from %d to %d MB\n%s", args[0], time.Since(began).Seconds(),
		cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss/1000, before/1000, peak/1000, out)
}

func TestBackupCost_BySize(t *testing.T) {
	for _, keys := range []int{100_000, 1_000_000} {
		t.Run(fmt.Sprint(keys), func(t *testing.T) {
			b, server := startForCost(t)
			key := func(i int) *benchmark.Key {
				return &benchmark.Key{Name: fmt.Sprintf("/registry/configmaps/shop/%08d", i)}
			}
			must(t, server.Fill(t.Context(), keys, costValueBytes, key))
			b.timed(t, "setup", b.to, "--same-disk")
			b.timed(t, "now")
			must(t, server.Fill(t.Context(), keys/10, costValueBytes, func(i int) *benchmark.Key { return key(10 * i) }))
			b.timed(t, "verify")
			b.timed(t, "restore", "--yes")
		})
	}
}
