package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
	"kineshim/testkit/program"
	"kineshim/testkit/wait"
)

const (
	// settleTime exceeds the 15 s for which members poll more often after a change, and the time until
	// they notice one.
	settleTime = 22 * time.Second
	// sampleTime is two rounds of health reports.
	sampleTime = 10 * time.Second
	retryDelay = 10 * time.Millisecond
)

// measure prints the witness's usage, and then the real cluster's failover times.
func (b *bench) measure(ctx context.Context, title string) error {
	fmt.Fprintln(b.out, title)
	if err := b.cluster.WaitArmed(ctx); err != nil {
		return err
	}
	if err := b.printUsage(ctx, "after the change", settleTime); err != nil {
		return err
	}
	terms := b.terms()
	if err := b.printUsage(ctx, "idle", sampleTime); err != nil {
		return err
	}

	var pauses []float64
	for range b.rounds {
		pause, err := b.timeFailover(ctx)
		if err != nil {
			return err
		}
		pauses = append(pauses, benchmark.Milliseconds(pause))
	}
	fmt.Fprintf(b.out, "  failover, until the next write: median %.0f ms, of %.0f\n",
		benchmark.SpreadOf(pauses).P50, pauses)

	if len(b.online) == 0 {
		return nil
	}
	healthy, err := b.healthySites(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(b.out, "  other running sites: %d of %d healthy, %d elections\n", healthy, len(b.online), b.terms()-terms)
	return nil
}

// printUsage prints the witness's mean CPU use and its highest PSS during a period.
func (b *bench) printUsage(ctx context.Context, label string, period time.Duration) error {
	pid := b.cluster.PID(cluster.Witness)
	witnessBefore, ownBefore, err := cpuTimes(pid)
	if err != nil {
		return err
	}

	began := time.Now()
	var peakKB int64
	for time.Since(began) < period && wait.For(ctx, time.Second) {
		kB, err := program.Number(pid, "smaps_rollup", "Pss:")
		if err != nil {
			return err
		}
		peakKB = max(peakKB, kB)
	}

	witness, own, cpuErr := cpuTimes(pid)
	threads, threadsErr := program.Number(pid, "status", "Threads:")
	files, filesErr := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err := errors.Join(ctx.Err(), cpuErr, threadsErr, filesErr); err != nil {
		return err
	}

	percent := func(used time.Duration) float64 { return 100 * used.Seconds() / time.Since(began).Seconds() }
	fmt.Fprintf(b.out, "  witness, %s: %d MB PSS, %.1f%% of a core, %d threads, %d open files (bare servers: %.0f%%)\n",
		label, peakKB>>10, percent(witness-witnessBefore), threads, len(files), percent(own-ownBefore))
	return nil
}

func cpuTimes(witnessPID int) (witness, own time.Duration, err error) {
	if witness, err = program.CPU(witnessPID); err != nil {
		return 0, 0, err
	}
	own, err = program.CPU(os.Getpid())
	return witness, own, err
}

// timeFailover kills the primary's processes, and measures until the standby acknowledges a write. It
// returns when failover is armed again.
func (b *bench) timeFailover(ctx context.Context) (time.Duration, error) {
	c := b.cluster
	primary, err := c.WaitPrimary(ctx)
	if err != nil {
		return 0, err
	}
	survivor, err := benchmark.Dial(fmt.Sprintf("127.0.0.1:%d", c.ClientPort(cluster.Other(primary))))
	if err != nil {
		return 0, err
	}
	defer survivor.Close()
	if err := write(ctx, survivor); err != nil {
		return 0, err
	}

	_, killed, err := c.Strike(func() error { return c.KillNode(primary) })
	if err != nil {
		return 0, err
	}
	if err := write(ctx, survivor); err != nil {
		return 0, err
	}
	pause := time.Since(killed)

	if err := c.Start(ctx, primary); err != nil {
		return 0, err
	}
	return pause, c.WaitArmed(ctx)
}

// write tries new keys until the creation of one is acknowledged.
func write(ctx context.Context, server *benchmark.Server) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	for {
		key := benchmark.Key{Name: "/registry/probes/" + rand.Text()}
		if err := key.Put(ctx, server.KV(0), []byte("value")); err == nil || !wait.For(ctx, retryDelay) {
			return err
		}
	}
}
