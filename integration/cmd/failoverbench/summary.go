package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"

	"kineshim/integration/benchmark"
)

// summary is the last line of a kind in the results.
type summary struct {
	Kind       string `json:"kind"`
	Rounds     int    `json:"rounds"`
	Keys       int    `json:"keys,omitempty"`
	Violations int    `json:"violations"`
	// Flushes is the median; 0 if they weren't counted.
	Flushes float64 `json:"flushes,omitempty"`
	// CachedGet is the spread of the rounds' CachedGetMS.
	CachedGet benchmark.Spread `json:"cachedGet,omitzero"`
	// Clients are the measured quantities by kind of client.
	Clients map[string]map[string]benchmark.Spread `json:"clients"`
	Watches map[string]watchResult                 `json:"watches"`
}

// runKind runs all rounds of one kind. After an error, the summary covers the rounds before it.
func (b *bench) runKind(ctx context.Context, k kind, rounds int) error {
	var results []roundResult
	var broken error
	for i := 1; i <= rounds && broken == nil; i++ {
		r, err := b.runRound(ctx, k, i)
		if err != nil {
			broken = fmt.Errorf("%s, round %d: %w", k.name, i, err)
			break
		}
		results = append(results, r)
		c := r.Clients[clientSurvivor]
		fmt.Fprintf(b.out,
			"%-13s %3d  %s fails: next write after %.0f ms, armed after %.0f ms, errors: %.0f reads, %.0f writes\n",
			r.Kind, r.Round, r.Primary, c[nextWrite], r.ArmedMS, c[readErrors], c[writeErrors])
		if b.disks != nil {
			fmt.Fprintf(b.out, "    %d flushes, with %d spare WAL files\n", r.Flushes, r.Spares)
		}
		for _, v := range r.Violations {
			fmt.Fprintf(b.out, "    %s\n", v)
		}
		broken = b.enc.Encode(r)
	}
	if len(results) == 0 {
		return broken
	}
	s := summarize(results)
	fmt.Fprintf(b.out, "\n%s: %d rounds, milliseconds; %d keys were loaded before\n", s.Kind, s.Rounds, s.Keys)
	printPhases(b.out, results)
	s.print(b.out)
	fmt.Fprintf(b.out, "cached GET after the next write: p50 %.0f, max %.0f\n", s.CachedGet.P50, s.CachedGet.Max)
	b.goals = append(b.goals, s.goals(k)...)
	return errors.Join(broken, b.enc.Encode(s))
}

// summarize returns the summary of the rounds of one kind.
func summarize(results []roundResult) summary {
	s := summary{Kind: results[0].Kind, Keys: results[0].Keys, Rounds: len(results),
		Clients: map[string]map[string]benchmark.Spread{},
		Watches: map[string]watchResult{}}
	var flushes, cachedGets []float64
	for _, r := range results {
		flushes = append(flushes, float64(r.Flushes))
		cachedGets = append(cachedGets, r.CachedGetMS)
		s.Violations += len(r.Violations)
		for at, w := range r.Watches {
			sum := s.Watches[at]
			sum.add(w)
			s.Watches[at] = sum
		}
	}
	s.Flushes = benchmark.SpreadOf(flushes).P50
	s.CachedGet = benchmark.SpreadOf(cachedGets)
	for _, name := range clientNames {
		s.Clients[name] = map[string]benchmark.Spread{}
		for _, quantity := range quantities {
			var values []float64
			for _, r := range results {
				values = append(values, r.Clients[name][quantity])
			}
			s.Clients[name][quantity] = benchmark.SpreadOf(values)
		}
	}
	return s
}

// print shows what each kind of client and the watches experienced.
func (s summary) print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "\n")
	for _, name := range clientNames {
		fmt.Fprintf(w, "\t%s: p50\tp99\tmax\tmean", name)
	}
	fmt.Fprintln(w, "\t")
	for _, quantity := range quantities {
		fmt.Fprint(w, quantity)
		for _, name := range clientNames {
			c := s.Clients[name][quantity]
			fmt.Fprintf(w, "\t%.0f\t%.0f\t%.0f\t%.1f", c.P50, c.P99, c.Max, c.Mean)
		}
		fmt.Fprintln(w, "\t")
	}
	w.Flush()
	for _, name := range slices.Sorted(maps.Keys(s.Watches)) {
		r := s.Watches[name]
		fmt.Fprintf(out, "watches at the node of client %s: %d streams, %d events\n", name, r.Streams, r.Events)
		for rule, n := range r.Violations {
			fmt.Fprintf(out, "    %s: %d\n", rule, n)
		}
	}
}

// printPhases shows when each phase was reached, and how long it took after the one before.
func printPhases(out io.Writer, results []roundResult) {
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "phase\tafter the fault: p50\tp99\tmax\tafter the phase before: p50\tp99\tmax\t")
	before := make([]float64, len(results))
	for _, phase := range phasesOf(results) {
		var at, step []float64
		for i, r := range results {
			if ms, ok := r.PhasesMS[phase]; ok {
				at, step = append(at, ms), append(step, ms-before[i])
				before[i] = ms
			}
		}
		a, s := benchmark.SpreadOf(at), benchmark.SpreadOf(step)
		fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.0f\t%.0f\t%.0f\t%.0f\t\n", phase, a.P50, a.P99, a.Max, s.P50, s.P99, s.Max)
	}
	w.Flush()
}

// phasesOf returns the phases that were logged, in the order in which they were reached.
func phasesOf(results []roundResult) []string {
	at := map[string][]float64{}
	for _, r := range results {
		for phase, ms := range r.PhasesMS {
			at[phase] = append(at[phase], ms)
		}
	}
	return slices.SortedFunc(maps.Keys(at), func(a, b string) int {
		return cmp.Or(cmp.Compare(benchmark.SpreadOf(at[a]).P50, benchmark.SpreadOf(at[b]).P50), cmp.Compare(a, b))
	})
}
