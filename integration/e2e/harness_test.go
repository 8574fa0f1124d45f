// Package e2e tests whole clusters of real processes: killing, freezing or stopping a part
// must cost a pause, and nothing else.
//
// Most tests run in sequence on one shared cluster. Those that need one of their own, or mostly
// wait, call t.Parallel, so they run at the end, several at a time.
//
// KINESHIM_ROUNDS repeats each test (default 1). KINESHIM_LONG=1 gives freezes and idle times their
// full length. KINESHIM_ENGINE is the engine of the data nodes, native by default. KINESHIM_KEEP=1
// keeps the directory of a cluster whose test failed. KINESHIM_BIN_DIR has the binaries; otherwise
// they are built.
package e2e

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/testkit/testenv"
)

// These are timeouts. A test that exceeds one has failed; they aren't performance targets.
const (
	armWithin      = 90 * time.Second // includes creating the cluster, or a clone
	failoverWithin = 30 * time.Second
	checkWithin    = 30 * time.Second
)

// long reports whether freezes and idle times have their full length.
func long() bool { return os.Getenv("KINESHIM_LONG") == "1" }

// hold is how long a fault is held; see lab.Options.Hold.
func hold(full, brief time.Duration) time.Duration {
	if long() {
		return max(full, 6*brief)
	}
	return brief
}

func rounds() int {
	if n, err := strconv.Atoi(os.Getenv("KINESHIM_ROUNDS")); err == nil && n > 0 {
		return n
	}
	return 1
}

// shared is what all tests use: binaries, and a cluster that tests pass on as long as none fails.
var shared struct {
	mu             sync.Mutex
	building       sync.Mutex // guards binaries and removeBinaries
	binaries       cluster.Binaries
	removeBinaries func()
	rig            *rig
}

func TestMain(m *testing.M) {
	code := m.Run()
	if shared.rig != nil {
		shared.rig.destroy()
	}
	if shared.removeBinaries != nil {
		shared.removeBinaries()
	}
	os.Exit(code)
}

// rig is a running cluster with clients.
type rig struct {
	*cluster.Cluster
	clients clusterload.Clients
	tests   int
	log     *testLog
	// remoteAddrs has the addresses at which the data nodes accept operators from other machines; nil if
	// they don't.
	remoteAddrs map[string]string
}

// testLog sends the cluster package's log to the running test.
type testLog struct {
	mu sync.Mutex
	t  testing.TB
}

func (l *testLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.t != nil {
		l.t.Log(strings.TrimSpace(string(p)))
	}
	return len(p), nil
}

func (l *testLog) set(t testing.TB) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.t = t
}

// armed returns the shared cluster, armed. After a failed test, it creates a new one.
func armed(t *testing.T) *rig {
	t.Helper()
	testenv.Cluster(t, "cluster-test")
	shared.mu.Lock()
	defer shared.mu.Unlock()
	if shared.rig == nil {
		remoteAddrs := map[string]string{}
		shared.rig = newRig(t, func(o *cluster.Options) {
			o.Extra = map[string]string{}
			for _, node := range cluster.DataNodes {
				remoteAddrs[node] = fmt.Sprintf("127.0.0.1:%d", testenv.Port(t))
				o.Extra[node] = "control_listen: " + remoteAddrs[node] + "\n"
			}
		})
		shared.rig.remoteAddrs = remoteAddrs
	}
	r := shared.rig
	r.log.set(t)
	t.Cleanup(func() {
		r.log.set(nil)
		if err := r.NoDamageFound(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			r.keepEvidence(t)
			r.destroy()
			shared.rig = nil
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	if err := r.StartAll(ctx); err != nil {
		t.Fatal(err)
	}
	if err := r.WaitArmed(ctx); err != nil {
		t.Fatal(err)
	}
	return r
}

// ownCluster returns an armed cluster for this test only, and a context with the test's timeout.
func ownCluster(t *testing.T, change func(*cluster.Options)) (*rig, context.Context) {
	t.Helper()
	r := newRig(t, change)
	r.log.set(t)
	t.Cleanup(func() {
		r.log.set(nil)
		if err := r.NoDamageFound(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			r.keepEvidence(t)
		}
		r.destroy()
	})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	must(t, r.StartAll(ctx))
	must(t, r.WaitArmed(ctx))
	return r, ctx
}

func buildOnce(ctx context.Context, t *testing.T) {
	t.Helper()
	testenv.Cluster(t, "cluster-test")
	shared.building.Lock()
	defer shared.building.Unlock()
	if shared.binaries.Kineshim != "" {
		return
	}
	var err error
	shared.binaries, shared.removeBinaries, err = cluster.BuildTemp(ctx)
	must(t, err)
}

func newRig(t *testing.T, change ...func(*cluster.Options)) *rig {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	buildOnce(ctx, t)
	log := &testLog{t: t}
	options := cluster.Options{Binaries: shared.binaries, Engine: engine(), JSONLogs: true, UnpacedScrubs: true,
		AlwaysRewinds: cluster.A, Log: slog.New(slog.NewTextHandler(log, nil))}
	for _, f := range change {
		f(&options)
	}
	c, err := cluster.NewTemp(ctx, options)
	must(t, err)
	r := &rig{Cluster: c, clients: clusterload.Clients{}, log: log}
	for _, node := range cluster.DataNodes {
		r.clients[node], err = audit.Dial(c.ClientURL(node))
		must(t, err)
	}
	return r
}

func (r *rig) destroy() {
	if err := errors.Join(r.clients.Close(), r.Destroy()); err != nil {
		fmt.Fprintln(os.Stderr, "destroy cluster:", err)
	}
}

// reports waits until a node's status passes a check.
func (r *rig) reports(t *testing.T, via string, check cluster.Check) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), checkWithin)
	defer cancel()
	must(t, r.WaitStatus(ctx, via, "the status of "+via+" is as expected", check))
}

// verify requires that both copies pass a scrub.
func (r *rig) verify(t *testing.T) {
	t.Helper()
	r.waitArmed(t)
	must(t, r.Verify(t.Context()))
	r.waitArmed(t) // an unpaced scrub may have disarmed failover
}

// keepEvidence keeps the logs and the requests.
func (r *rig) keepEvidence(t *testing.T) {
	t.Log(r.Evidence(t.Name()))
	if os.Getenv("KINESHIM_KEEP") == "1" {
		kept := r.Dir() + "-kept"
		_ = r.Abandon()
		if err := os.Rename(r.Dir(), kept); err == nil {
			t.Logf("the cluster's directory is kept as %s", kept)
		}
	}
}
