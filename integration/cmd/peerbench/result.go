package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"text/tabwriter"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/testkit/program"
)

// result is one line of the results.
type result struct {
	System    string  `json:"system"`
	Op        string  `json:"op"`
	Workers   int     `json:"workers"` // of a line with watchers: the watchers
	Keys      int     `json:"keys"`
	Rate      int     `json:"ratePerSec,omitempty"` // requested writes per second; OpsPerSec is the achieved rate
	OpsPerSec float64 `json:"opsPerSec"`
	// Latency of a line with watchers is from a write's response to its event, 0 where the event
	// came first.
	Latency   benchmark.Spread `json:"ms"`
	CPUMicros float64          `json:"serverCPUMicrosPerOp"` // of all the system's processes
	// Processes are the parts of it.
	Processes  map[string]float64 `json:"processCPUMicrosPerOp"`
	Errors     int                `json:"errors"` // including wrong responses
	FirstError string             `json:"firstError,omitempty"`
	Amiss      string             `json:"amiss,omitempty"` // why this line does not count
	// Memory is in MB by process. What several of them share counts once.
	Memory map[string]float64 `json:"memoryMB"`
	// Written is in GB per day by all servers, for the steady load only.
	Written float64 `json:"writtenGBPerDay,omitempty"`
}

func (m *measurement) result(ctx context.Context) result {
	out := result{System: m.name, Op: m.l.op, Workers: m.l.workers, Keys: m.l.keys, Rate: m.l.rate,
		OpsPerSec: m.sum.PerSecond(),
		Latency:   benchmark.SpreadOf(m.sum.Latencies), Errors: m.sum.Errors, FirstError: m.sum.FirstError,
		Amiss:  cmp.Or(m.problem(ctx), unequalPriority(m.processes())),
		Memory: m.memoryMB()}
	out.setCPU(m.cpu, m.sum.Total)
	return out
}

// medianOf combines the runs of one line. If one of them is void, that is the result.
func medianOf(runs []result) result {
	if i := slices.IndexFunc(runs, result.void); i >= 0 {
		return runs[i]
	}
	median := func(field func(result) float64) float64 {
		var values []float64
		for _, r := range runs {
			values = append(values, field(r))
		}
		return benchmark.SpreadOf(values).P50
	}

	out := runs[len(runs)-1]
	out.OpsPerSec = median(func(r result) float64 { return r.OpsPerSec })
	out.CPUMicros = median(func(r result) float64 { return r.CPUMicros })
	out.Latency.P50 = median(func(r result) float64 { return r.Latency.P50 })
	out.Latency.P99 = median(func(r result) float64 { return r.Latency.P99 })
	return out
}

// memoryMB returns the PSS of each component.
func (c *contestant) memoryMB() map[string]float64 {
	memory := map[string]float64{}
	for process, pids := range c.processes() {
		for _, pid := range pids {
			kB, _ := program.Number(pid, "smaps_rollup", "Pss:") // it may have exited
			memory[process] += float64(kB) / 1000
		}
	}
	return memory
}

// setCPU divides CPU time by the number of operations.
func (r *result) setCPU(used map[string]time.Duration, operations float64) {
	r.Processes = map[string]float64{}
	for process, time := range used {
		r.Processes[process] = float64(time.Microseconds()) / max(1, operations)
		if process != objectStore {
			r.CPUMicros += r.Processes[process]
		}
	}
}

func (r result) line() line { return line{op: r.Op, workers: r.Workers, keys: r.Keys, rate: r.Rate} }

// void: the result is invalid.
func (r result) void() bool { return r.Errors > 0 || r.Amiss != "" }

func (r result) String() string {
	s := fmt.Sprintf("%-42s %-10s %9.1f/s  p50 %7.2f  p99 %7.2f ms  %6.0f CPU µs/op",
		r.line(), r.System, r.OpsPerSec, r.Latency.P50, r.Latency.P99, r.CPUMicros)
	if r.Errors > 0 {
		s += fmt.Sprintf("  %d errors, the first: %s", r.Errors, r.FirstError)
	}
	if r.Amiss != "" {
		s += "  DOES NOT COUNT: " + r.Amiss
	}
	return s
}

// resultOf finds a system's result for a line.
func resultOf(results []result, system string, l line) (result, bool) {
	i := slices.IndexFunc(results, func(r result) bool { return r.System == system && r.line() == l })
	if i < 0 {
		return result{}, false
	}
	return results[i], true
}

// printTable prints each system's results side by side.
func (b *bench) printTable() {
	w := tabwriter.NewWriter(b.out, 0, 4, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "\noperations per second; latency p50/p99 in ms; CPU µs for each\t")
	for _, c := range b.contestants {
		fmt.Fprintf(w, "%s\t\t\t", c.name)
	}
	fmt.Fprintln(w)
	for _, first := range b.results {
		if first.System != kineshim {
			continue
		}
		fmt.Fprintf(w, "%s\t", first.line())
		for _, c := range b.contestants {
			r, ok := resultOf(b.results, c.name, first.line())
			if !ok {
				fmt.Fprint(w, "-\t\t\t")
				continue
			}
			mark := ""
			if r.void() {
				mark = "!"
			}
			fmt.Fprintf(w, "%.0f%s\t%.2f/%.2f\t%.0f\t", r.OpsPerSec, mark, r.Latency.P50, r.Latency.P99, r.CPUMicros)
		}
		fmt.Fprintln(w)
	}
	w.Flush()
	fmt.Fprintln(b.out, "!: errors, or the system was unhealthy; see the results file")
}

// printMemory prints each process's memory at the end.
func (b *bench) printMemory() {
	last := map[string]result{}
	for _, r := range b.results {
		last[r.System] = r
	}
	fmt.Fprintln(b.out, "\nmemory at the end, MB")
	for _, c := range b.contestants {
		fmt.Fprintf(b.out, "%10s:", c.name)
		for _, process := range slices.Sorted(maps.Keys(last[c.name].Memory)) {
			fmt.Fprintf(b.out, "  %s %.0f", process, last[c.name].Memory[process])
		}
		fmt.Fprintln(b.out)
	}
}
