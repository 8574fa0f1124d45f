package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"

	"kineshim/integration/benchmark"
)

const opSteady = "steady"

// runSteady runs a Kubernetes-shaped load on all systems at once. It is light enough for that.
func (b *bench) runSteady(ctx context.Context) error {
	s := b.scenario
	var prepared sync.WaitGroup
	prepared.Add(len(b.contestants))
	results := make([]result, len(b.contestants))
	err := b.each(func(c *contestant) error {
		load, release, err := c.prepareSteady(ctx, s)
		defer release()
		prepared.Done()
		if prepared.Wait(); err != nil {
			return err
		}
		if c == b.contestants[0] {
			fmt.Fprintf(b.out, "the objects are written; the load ends at %s\n",
				time.Now().Add(s.Period(s.warm+s.window)).Format(time.TimeOnly))
		}
		results[slices.Index(b.contestants, c)], err = c.measureSteady(ctx, load, s)
		return cmp.Or(err, ctx.Err())
	})
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(b.out, 0, 4, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprintln(w, "\nsystem\twrite p50, ms\tp99\tGB per day, all servers\tserver\tmemory, MB\tCPU, % of a core\t")
	for _, r := range results {
		memory, cpu := byServer(r.Memory), byServer(r.Processes)
		for _, server := range slices.Sorted(maps.Keys(memory)) {
			fmt.Fprintf(w, "%s\t%.1f\t%.1f\t%.1f\t%s\t%.0f\t%.1f\t%s\n", r.System, r.Latency.P50, r.Latency.P99, r.Written,
				server, memory[server], cpu[server]*r.OpsPerSec/1e4, strings.TrimSpace(r.FirstError+" "+r.Amiss))
		}
		if err := b.enc.Encode(r); err != nil {
			return err
		}
	}
	return nil
}

func (c *contestant) measureSteady(ctx context.Context, load *benchmark.Steady, s *scenario) (_ result, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var background errgroup.Group
	defer func() {
		cancel()
		err = cmp.Or(err, background.Wait())
	}()
	// Also in real time, because the machine may not have the kernel's default.
	background.Go(func() error { return benchmark.Repeat(ctx, s.Period(writeBackEvery), c.disk.writeBack) })
	warm, window := s.Period(s.warm), s.Period(s.window)
	warmed := load.Run(ctx, warm)
	before, err := c.disk.written()
	if err != nil {
		return result{}, err
	}
	used := c.used()
	m := &measurement{contestant: c, l: line{op: opSteady, keys: s.Objects / s.Scale, rate: int(s.PerSecond)},
		sum: load.Run(ctx, window)}
	m.sum.Add(benchmark.Result{Errors: warmed.Errors, FirstError: warmed.FirstError})
	m.cpu = since(used, c.used())
	after, err := c.disk.written()
	r := m.result(ctx)
	r.Written = (after - before) / 1e9 * (24 * time.Hour).Seconds() / window.Seconds()
	if c.cycle > 0 && (warm < c.cycle || window%c.cycle != 0 || s.window%benchmark.DeleteEvery != 0) {
		r.Amiss = cmp.Or(r.Amiss,
			"bytes only count if --steady is whole hours, and it and --warm are multiples of checkpoint_timeout")
	}
	return r, err
}

// prepareSteady connects to two servers, as two API servers would, and ages the system.
// Call release even after an error.
func (c *contestant) prepareSteady(ctx context.Context, s *scenario) (_ *benchmark.Steady, release func(), err error) {
	load := &benchmark.Steady{Shape: s.Shape}
	other, stopOther, err := c.other(ctx)
	release = func() {
		for _, s := range load.Servers {
			s.Close()
		}
		if stopOther != nil {
			stopOther()
		}
	}
	if err != nil {
		return nil, release, err
	}
	first, err := c.address(ctx)
	for _, address := range []string{first, other} {
		if err == nil && address != "" {
			var s *benchmark.Server
			if s, err = benchmark.Dial(address); err == nil {
				load.Servers = append(load.Servers, s)
			}
		}
	}
	if err == nil {
		err = load.Prepare(ctx)
	}
	if err == nil {
		err = c.age(ctx, load, s.age)
	}
	return load, release, err
}

// byServer adds up the processes that would share a machine.
func byServer(processes map[string]float64) map[string]float64 {
	servers := strings.NewReplacer("PostgreSQL ", "node ", "postgres primary", "kine", "postgres standby", "other-kine")
	sum := map[string]float64{}
	for process, value := range processes {
		sum[servers.Replace(process)] += value
	}
	return sum
}
