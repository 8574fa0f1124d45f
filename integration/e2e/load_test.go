package e2e

import (
	"context"
	"os"
	"testing"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/testkit/stalls"
)

// engine is the engine of the clusters under test; empty means the default.
func engine() string { return os.Getenv("KINESHIM_ENGINE") }

// load is the clients' work on both nodes during a test.
type load struct {
	*clusterload.Load
	r      *rig
	stalls stalls.Detector
}

// startLoad starts a load and returns when writes are acknowledged.
func (r *rig) startLoad(t *testing.T) *load {
	t.Helper()
	return r.startLoadOf(t, audit.Load{Workers: 8, Think: 15 * time.Millisecond})
}

func (r *rig) startLoadOf(t *testing.T, clients audit.Load) *load {
	t.Helper()
	r.tests++
	work, err := clusterload.Start(t.Context(),
		clusterload.Options{Cluster: r.Cluster, Clients: r.clients, Dir: r.Dir(), Number: r.tests, Via: r.primary(t),
			Work: clients, Kine: engine() == "kine"})
	must(t, err)
	t.Cleanup(work.Abandon) // a no-op after finish
	l := &load{Load: work, r: r}
	go l.stalls.Run(t.Context())
	l.waitWrite(t, "", checkWithin)
	l.run(300 * time.Millisecond) // a few hundred requests
	return l
}

func (r *rig) primary(t *testing.T) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), failoverWithin)
	defer cancel()
	p, err := r.WaitPrimary(ctx)
	must(t, err)
	return p
}

// run lets the load continue for a while, as part of the experiment.
func (l *load) run(d time.Duration) { time.Sleep(d) }

// waitWrite waits until a write through the endpoint that starts after the call is acknowledged. An
// empty endpoint means any.
func (l *load) waitWrite(t *testing.T, endpoint string, within time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	_, err := l.WaitWrite(ctx, endpoint, l.Now())
	must(t, err)
}

// finish waits until the cluster is armed again, stops the load, and checks all guarantees.
func (l *load) finish(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	began := time.Now()
	must(t, l.r.WaitArmed(ctx))
	t.Logf("armed again after another %s", time.Since(began).Round(10*time.Millisecond))
	l.waitWrite(t, cluster.A, failoverWithin)
	l.waitWrite(t, cluster.B, failoverWithin)
	must(t, l.Halt())
	wrong, epochs := l.Gates()
	t.Logf("primaries by epoch: %v; %s", epochs, audit.Summarize(l.Entries()))
	for _, w := range append(wrong, l.Check(t.Context())...) {
		t.Error(w)
	}
}
