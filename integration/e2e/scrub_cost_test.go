package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/program"
	"kineshim/testkit/wait"
)

// This measurement is for docs/understand/performance.md. make damage-test COST=1 runs it.
func TestScrubCost_BySize(t *testing.T) {
	b, server := startForCost(t)
	stored := 0
	for _, keys := range []int{100_000, 1_000_000} {
		must(t, server.Fill(t.Context(), keys-stored, costValueBytes, func(i int) *benchmark.Key {
			return &benchmark.Key{Name: fmt.Sprintf("/registry/configmaps/shop/%08d", stored+i)}
		}))
		stored = keys
		for _, node := range cluster.DataNodes {
			must(t, b.WaitStatus(t.Context(), node, "the first scrub is over", func(s *proto.StatusResponse) string {
				if i := cluster.Self(s).GetIntegrity(); i.GetVerifiedUnixMilli() == 0 {
					return i.String()
				}
				return ""
			}))
		}
		rest := func() { wait.For(t.Context(), 15*time.Second) }
		rest() // for the checkpoint and the garbage collection that follow the load
		t.Logf("%d keys, before: %s", keys, b.costDuring(t, server, rest))
		t.Logf("%d keys, scrub:  %s", keys, b.costDuring(t, server, func() { must(t, b.Verify(t.Context())) }))
		t.Logf("%d keys, after:  %s", keys, b.costDuring(t, server, rest))
	}
}

// costDuring describes the latency of about 100 writes a second, and the primary's peak memory, while
// work runs.
func (r *rig) costDuring(t *testing.T, server *benchmark.Server, work func()) string {
	primary := r.primary(t)
	resident := func(pids ...int) (sum int64) {
		for _, pid := range pids {
			kB, _ := program.Number(pid, "status", "RssAnon:") // 0 if it has exited
			sum += kB
		}
		return sum
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var waits []float64
	var own, postgres int64
	written := make(chan error, 1)
	go func() {
		key := &benchmark.Key{Name: fmt.Sprint("/registry/leases/", time.Now().UnixNano())}
		var err error
		for err == nil && wait.For(ctx, 10*time.Millisecond) {
			began := time.Now()
			err = key.Put(t.Context(), server.KV(0), benchmark.RandomValue(costValueBytes))
			if waits = append(waits, benchmark.Milliseconds(time.Since(began))); len(waits)%25 == 0 {
				own, postgres = max(own, resident(r.PID(primary))), max(postgres, resident(r.PostgresPIDs(primary)...))
			}
		}
		written <- err
	}()
	began := time.Now()
	work()
	cancel()
	must(t, <-written)
	s := benchmark.SpreadOf(waits)
	return fmt.Sprintf("%.1f s; writes p50 %.1f ms, p99 %.1f ms, longest %.0f ms; kineshim %d MB, PostgreSQL %d MB",
		time.Since(began).Seconds(), s.P50, s.P99, s.Max, own/1000, postgres/1000)
}
