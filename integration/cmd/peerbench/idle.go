package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"kineshim/testkit/wait"
)

// opIdle is a line without operations: CPU is then for each second.
const opIdle = "idle"

// runIdle measures what all systems consume while idle. They are measured at once, since they don't
// disturb each other.
func (b *bench) runIdle(ctx context.Context, window time.Duration) error {
	// Except in a quick run, this outlasts the first scrub, and the frequent health polls after it.
	wait.For(ctx, window*3/2)

	before := map[string]map[string]time.Duration{}
	for _, c := range b.contestants {
		before[c.name] = c.used()
	}
	began := time.Now()
	wait.For(ctx, window)
	for _, c := range b.contestants {
		r := result{System: c.name, Op: opIdle, Amiss: c.problem(ctx), Memory: c.memoryMB()}
		r.setCPU(since(before[c.name], c.used()), time.Since(began).Seconds())
		if err := b.enc.Encode(r); err != nil {
			return err
		}
		fmt.Fprintf(b.out, "%-10s idle, %% of a core (and MB):", c.name)
		for _, process := range slices.Sorted(maps.Keys(r.Processes)) {
			fmt.Fprintf(b.out, "  %s %.2f (%.0f)", process, r.Processes[process]/1e4, r.Memory[process])
		}
		fmt.Fprintln(b.out)
	}
	return ctx.Err()
}
