package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/integration/cluster"
	"kineshim/integration/program"
	"kineshim/integration/wait"
)

// These measurements are for docs/performance.md. make backup-test COST=1 runs them.

const costValueBytes = 500

// startForCost returns a cluster that backs up to a directory, and a connection to its primary.
func startForCost(t *testing.T) (*backedUp, *benchmark.Server) {
	if os.Getenv("KINESHIM_COST") != "1" {
		t.Skip("make backup-test COST=1 runs it")
	}
	r, _ := ownCluster(t, func(*cluster.Options) {})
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
			key := func(i int) *benchmark.Key { return &benchmark.Key{Name: fmt.Sprintf("/registry/configmaps/shop/%08d", i)} }
			must(t, server.Fill(t.Context(), keys, costValueBytes, key))
			b.timed(t, "setup", b.to, "--same-disk")
			b.timed(t, "now")
			must(t, server.Fill(t.Context(), keys/10, costValueBytes, func(i int) *benchmark.Key { return key(10 * i) }))
			b.timed(t, "verify")
			b.timed(t, "restore", "--yes")
		})
	}
}

// Periods with and without the backup take turns. All members and the load share the machine, so at
// saturation the standby's work slows the primary down too.
func TestBackupCost_ToWriters(t *testing.T) {
	b, server := startForCost(t)
	const keysPerWorker, turns = 500, 5
	for _, workers := range []int{1, 16} {
		keys := make([]benchmark.Key, workers*keysPerWorker)
		must(t, server.Fill(t.Context(), len(keys), costValueBytes, func(i int) *benchmark.Key {
			keys[i].Name = fmt.Sprintf("/registry/configmaps/%d/%d", workers, i)
			return &keys[i]
		}))
		next := make([]int, workers)
		rate := func() float64 {
			r := benchmark.Load{
				Server: server, Workers: workers, Warm: time.Second / 2, Window: 5 * time.Second, Grace: time.Second,
				Do: func(ctx context.Context, w *benchmark.Worker) error {
					next[w.Index]++
					return keys[w.Index*keysPerWorker+next[w.Index]%keysPerWorker].Put(ctx, w.KV,
						benchmark.RandomValue(costValueBytes))
				},
			}.Run(t.Context())
			if r.Errors > 0 {
				t.Fatal(r.FirstError)
			}
			return r.PerSecond()
		}
		var ratios []float64
		for range turns {
			without := rate()
			must(t, prints(b.shimctlCommand(t.Context(), cluster.A, "backup", "setup", b.to, "--same-disk"), 0))
			with := rate()
			must(t, prints(b.shimctlCommand(t.Context(), cluster.A, "config", "unset", "backup"), 0))
			ratios = append(ratios, with/without)
		}
		slices.Sort(ratios)
		t.Logf("%d writers: the rate with the backup is %.3f times that without; all turns: %.3f", workers,
			ratios[turns/2], ratios)
	}
}
