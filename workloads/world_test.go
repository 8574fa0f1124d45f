package workloads

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const (
	// tickEvery is how often the world reacts, and tickOffset keeps that apart from the managers' timers.
	tickEvery, tickOffset = time.Second, 37 * time.Millisecond
	moveAfter, holdOff    = 5 * time.Second, time.Minute
	// leaveAfter is the silence after which replicas may leave their Services.
	leaveAfter = moveAfter * 2 / 5
	// warmUp ends the hold-off after a boot.
	warmUp = 12 * time.Second
)

// world is two servers with a real Manager each, and fakes of everything around them, in virtual time. It
// checks each effect against the invariants. Initially node1 is the primary, and node2 has a pod of each app.
type world struct {
	t       *testing.T
	began   time.Time
	running sync.WaitGroup

	// mu guards the world and all its parts. The test holds it except in run, so it can use any field.
	mu sync.Mutex
	faults
	objects
	node1, node2, primary *machine
	// takeOvers are the times of the switchovers that managers have asked for.
	takeOvers []time.Time
	// limitedSince is the last one that no restart has exempted from the rate limit.
	limitedSince time.Time
	// delayedUntil is when the last slow request ends.
	delayedUntil time.Time
	history      []string
	// afterTick may be nil. It is also called if run ends between two ticks.
	afterTick func()
	// namespaceSays is the Namespace's kineshim/recover. forbidsNamespaces is true for 0.7.0's service account.
	namespaceSays     string
	forbidsNamespaces bool
}

// simulate runs a scenario in a healthy world, and prints the history if it fails.
func simulate(t *testing.T, scenario func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(tickOffset)
		w := &world{t: t, began: time.Now()}
		w.mu.Lock()
		defer w.close()
		w.node1 = newMachine(w, "node1", "192.0.2.1")
		w.node2 = newMachine(w, "node2", "192.0.2.2")
		w.primary = w.node1
		w.createObjects()
		w.run(warmUp)
		scenario(w)
	})
}

func (w *world) close() {
	for _, m := range w.machines() {
		m.kill()
	}
	w.mu.Unlock()
	w.running.Wait()
	if w.t.Failed() {
		w.t.Log("history:\n" + strings.Join(w.history, "\n"))
	}
}

func (w *world) machines() []*machine { return []*machine{w.node1, w.node2} }

// machine returns nil for an unknown name.
func (w *world) machine(name string) *machine {
	for _, m := range w.machines() {
		if m.name == name {
			return m
		}
	}
	return nil
}

// run lets time pass. It ends the test after a violation.
func (w *world) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		sinceTick := time.Since(w.began) % tickEvery
		if sinceTick == 0 {
			w.tick()
		}

		next := min(tickEvery-sinceTick, time.Until(end))
		for _, m := range w.machines() {
			m.recordSilence(next)
		}

		w.mu.Unlock()
		time.Sleep(next)
		synctest.Wait()
		w.mu.Lock()
		if w.afterTick != nil {
			w.afterTick()
		}
		if w.t.Failed() {
			w.t.FailNow()
		}
	}
}

func (w *world) tick() {
	if !w.primary.hasQuorum() && w.primary.other().hasQuorum() {
		w.primary = w.primary.other()
		w.logf("failover to %s", w.primary.name)
	}
	for _, m := range w.machines() {
		m.supervise()
	}
	w.runKubernetes()
	w.checkExclusivePods()
}

// await runs until the condition holds.
func (w *world) await(what string, limit time.Duration, holds func() bool) {
	w.t.Helper()
	for began := time.Now(); !holds(); w.run(tickEvery) {
		if time.Since(began) >= limit {
			w.t.Fatalf("timeout after %v: %s", limit, what)
		}
	}
}

func (w *world) require(what string, holds bool) {
	w.t.Helper()
	if !holds {
		w.t.Fatalf("at %v, expected: %s", time.Since(w.began), what)
	}
}

func (w *world) logf(format string, args ...any) {
	w.history = append(w.history, fmt.Sprintf("%6.1fs ", time.Since(w.began).Seconds())+fmt.Sprintf(format, args...))
}

// locked is how the managers' goroutines read the world.
func locked[T any](p *process, read func() T) T {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	p.awaitThaw()
	return read()
}
