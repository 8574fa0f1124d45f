package upgrade

import (
	"context"
	"testing"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
)

// load is Kubernetes-shaped work that continues while versions change.
type load struct {
	*clusterload.Load
	r *rig
	// away are the periods in which nodes were down.
	away []absence
}

// absence is a period in which a node was down, or not yet responding, on the recorder's clock.
type absence struct {
	node     string
	from, to int64
}

// startLoad starts a load and returns when writes are acknowledged.
func (r *rig) startLoad(t *testing.T) *load {
	t.Helper()
	r.loads++
	work := audit.Load{Workers: 8, Think: 20 * time.Millisecond, Duration: time.Hour,
		// This exceeds the time that a node lets a request wait for a primary. So any error comes
		// from the node, not the client's timeout.
		Timeout: 20 * time.Second,
		// There are two workers for each node, and four that know both.
		Endpoints: []audit.Endpoint{r.clients.Endpoint(cluster.A), r.clients.Endpoint(cluster.B),
			r.clients.Endpoint(both), r.clients.Endpoint(both)}}
	started, err := clusterload.Start(t.Context(), clusterload.Options{
		Cluster: r.Cluster, Clients: r.clients, Dir: r.Dir(), Number: r.loads, Via: both, Work: work})
	must(t, err)
	t.Cleanup(started.Abandon) // a no-op after finish
	l := &load{Load: started, r: r}
	for _, node := range cluster.DataNodes {
		l.waitWrite(t, node, 0)
	}
	return l
}

// waitWrite waits until a write through the endpoint that began after the instant is acknowledged,
// and returns when it was.
func (l *load) waitWrite(t *testing.T, endpoint string, after int64) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	e, err := l.WaitWrite(ctx, endpoint, after)
	must(t, err)
	return e.End
}

// change makes the node run the binaries, and returns when failover is armed again.
func (l *load) change(t *testing.T, node string, to cluster.Binaries) {
	t.Helper()
	began := l.Now()
	l.r.change(t, node, to)
	l.back(t, node, began)
}

// kill kills all of the node's processes at once, waits for the other one to take over if it was
// the primary, and restarts it.
func (l *load) kill(t *testing.T, node string) {
	t.Helper()
	began := l.Now()
	must(t, l.r.KillNode(node))
	if node != cluster.Witness {
		l.waitWrite(t, cluster.Other(node), l.Now())
	}
	must(t, l.r.Start(t.Context(), node))
	l.back(t, node, began)
}

// back waits until a node that has been down since the instant responds, and failover is armed.
func (l *load) back(t *testing.T, node string, since int64) {
	t.Helper()
	started := l.Now()
	if node != cluster.Witness {
		l.away = append(l.away, absence{node, since, l.waitWrite(t, node, started)})
	}
	l.r.waitArmed(t)
	t.Logf("%s was down for %s, and failover armed %s after its start",
		node, time.Duration(started-since).Round(time.Millisecond),
		time.Duration(l.Now()-started).Round(time.Millisecond))
}

// finish stops the load, and checks all guarantees.
func (l *load) finish(t *testing.T) {
	t.Helper()
	must(t, l.Halt())
	wrong, epochs := l.Gates()
	t.Logf("primaries by epoch: %v; %s", epochs, audit.Summarize(l.Entries()))
	for _, w := range append(wrong, l.Check(t.Context())...) {
		t.Error(w)
	}
}

// errorsShown is how many client errors a failed test lists.
const errorsShown = 10

// noErrors checks that the only failed requests were those to a node that was down.
func (l *load) noErrors(t *testing.T) {
	t.Helper()
	n := 0
	for _, e := range l.Entries() {
		if e.Code == "" || l.wasAway(e) {
			continue
		}
		if n++; n <= errorsShown {
			t.Errorf("request %d, %s through %s, from %s to %s: %s",
				e.ID, e.Op, e.Endpoint, time.Duration(e.Start), time.Duration(e.End), e.Error)
		}
	}
	if n > errorsShown {
		t.Errorf("%d requests have failed", n)
	}
}

func (l *load) wasAway(e audit.Entry) bool {
	for _, a := range l.away {
		if a.node == e.Endpoint && e.Start <= a.to && e.End >= a.from {
			return true
		}
	}
	return false
}
