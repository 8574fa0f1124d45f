package lab

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/integration/harness/healthcheck"
	"kineshim/integration/harness/watchcheck"
	"kineshim/testkit/stalls"
	"kineshim/testkit/wait"
)

// Trial is a running trial. Only the trial's own goroutine may call its methods. A failed check
// aborts the trial.
type Trial struct {
	*Rig
	*report
	ctx context.Context
	// A and B were primary and standby when the trial began; W is the witness.
	A, B, W string
	// Load runs throughout the trial.
	Load *clusterload.Load
	// Lives tracks the processes that faults kill, for the watch checks.
	Lives *watchcheck.Lives

	vips *vipWatch
	// stopHealth ends the standing check of the health reports.
	stopHealth func() *healthcheck.Checker
	stalls     stalls.Detector
	failures   []string
	broken     []fault        // what hasn't been healed, in the order in which it broke
	injected   []fault        // all faults, healed or not
	asked      sync.WaitGroup // operators' requests in progress
	// walEnds has a walPosition for each node whose WAL is to be truncated.
	walEnds sync.Map
	// lossy: an operator forced a promotion that may lose writes, so the record can't be checked.
	lossy bool
	// splitBrain: the operator did so while the old primary served, so both may have served.
	splitBrain bool
}

// newTrial starts a load through the data nodes and the virtual address. All of them also renew one
// key.
func newTrial(ctx context.Context, r *Rig, number int) (*Trial, error) {
	primary := r.Primary(ctx)
	work := audit.Load{Workers: 6, Think: 15 * time.Millisecond}
	for name := range r.Clients {
		work.Renewers = append(work.Renewers, r.Clients.Endpoint(name))
	}
	load, err := clusterload.Start(ctx, clusterload.Options{Cluster: r.Cluster, Clients: r.Clients, Dir: r.LogDir(),
		Number: number, Via: primary, Work: work, Kine: r.options.Engine == "kine"})
	s := &report{began: time.Now()}
	return &Trial{Rig: r, report: s, ctx: ctx, A: primary, B: cluster.Other(primary), W: cluster.Witness, Load: load,
		Lives: watchcheck.NewLives(), vips: newVIPWatch(s)}, err
}

// make runs the trial while monitoring the cluster. It returns the failures.
func (t *Trial) make(body func(*Trial)) []string {
	ctx, stop := context.WithCancel(t.ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() { t.stalls.Run(ctx) })
	for _, node := range cluster.DataNodes {
		watching.Go(func() { t.follow(ctx, node) })
		if !t.onLoopback() {
			watching.Go(func() { t.vips.watch(ctx, t.Rig, node) })
		}
	}
	t.stopHealth = t.watchHealth(ctx)
	defer t.stopHealth()
	t.Rig.report.Store(t.report)
	defer t.Rig.report.Store(nil)
	defer t.Load.Abandon() // a no-op after Check
	if t.Attempt(func() { body(t) }) && len(t.failures) == 0 {
		_ = os.Remove(t.Load.Record) // the trial passed, and the file is large
		return nil
	}
	failures := t.failures
	t.Attempt(t.Repair) // logs on a disk without power can't be read
	return failures
}

// Context returns a context that is canceled when the trial ends.
func (t *Trial) Context() context.Context { return t.ctx }

// ended is the panic that stops a part of a trial.
type ended struct{}

// Attempt runs a part of the trial, and reports whether it completed.
func (t *Trial) Attempt(part func()) (whole bool) {
	defer func() {
		if p := recover(); p != nil {
			if _, ours := p.(ended); !ours {
				panic(p)
			}
		}
	}()
	part()
	return true
}

// Failf records a failure. The trial continues.
func (t *Trial) Failf(format string, args ...any) {
	f := fmt.Sprintf(format, args...)
	t.failures = append(t.failures, f)
	t.Logf("WRONG: %s", f)
}

// Fatalf records a failure, and aborts the trial.
func (t *Trial) Fatalf(format string, args ...any) {
	t.Failf(format, args...)
	panic(ended{})
}

func (t *Trial) Must(err error) {
	if err != nil {
		t.Fatalf("%v", err)
	}
}

// Do logs and performs an action that isn't one of the kinds of faults.
func (t *Trial) Do(what string, do func() error) time.Time {
	began := time.Now()
	t.Logf("DO %s", what)
	t.Must(do())
	return began
}

// Run lets the load run for a while.
func (t *Trial) Run(d time.Duration) {
	if !wait.For(t.ctx, d) {
		t.Fatalf("%v", t.ctx.Err())
	}
}

// hold returns how long to hold a fault or a state; see Options.Hold.
func (t *Trial) hold(full, brief time.Duration) time.Duration {
	if t.options.Hold == nil {
		return full
	}
	return t.options.Hold(full, brief)
}

// violationsReported limits how many violations of one kind are reported.
const violationsReported = 5

// Finish heals everything, waits until the cluster is armed again and serves everywhere, and checks
// all guarantees. It reports whether the cluster has recovered.
func (t *Trial) Finish() (whole bool) {
	whole = t.Attempt(func() {
		t.Repair()
		began := time.Now()
		t.asked.Wait()
		t.Armed()
		t.Logf("armed again after %s", time.Since(began).Round(100*time.Millisecond))
		t.Writes(cluster.A)
		t.Writes(cluster.B)
		t.OnlyHasVIPs(t.AnyServes())
		if !t.onLoopback() {
			t.Writes(VIP)
		}
	})
	for _, violation := range t.stopHealth().Violations {
		t.Failf("the health reports: %s", violation)
	}
	t.Must(t.Load.Halt())
	stats := audit.Summarize(t.Load.Entries())
	t.Logf("load: %s", stats)
	if stats.AcknowledgedWrites == 0 {
		t.Failf("the load has written nothing, so nothing is tested")
	}
	if !t.onLoopback() {
		misplaced := t.vips.check()
		for _, f := range misplaced[:min(len(misplaced), violationsReported)] {
			t.Failf("%s", f)
		}
	}
	found, epochs := t.Load.Gates()
	t.Logf("primaries by epoch: %v", epochs)
	for _, f := range found {
		if !t.splitBrain {
			t.Failf("%s", f)
		}
	}
	if !t.lossy {
		for _, f := range t.Load.Check(t.ctx) {
			t.Failf("%s", f)
		}
	}
	return whole
}
