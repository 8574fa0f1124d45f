// Package diskfaults tests the promise about lying disks on clusters of real processes. Any file of one
// member may be damaged in any way. Clients then get no wrong answer, no acknowledged write is lost,
// and the cluster repairs itself and is armed again. Healthy disks are never called damaged.
//
// TestGenerated and TestHealthyDisks draw cases from seeds: KINESHIM_CASES is how many, and
// KINESHIM_SEED the first one. They use the PostgreSQL whose pg_config is first in PATH.
// KINESHIM_LONG=1 adds the slower fixed scenarios. go test's -parallel is the number of clusters.
// KINESHIM_BIN_DIR has the binaries; otherwise they are built.
package diskfaults

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/proto"
	"kineshim/testkit/testenv"
	"kineshim/testkit/wait"
)

// These are timeouts that allow for a busy machine, not performance targets.
const (
	testWithin    = 10 * time.Minute
	stepWithin    = 2 * time.Minute
	requestWithin = 5 * time.Second
)

// With smallBuffers, PostgreSQL soon writes each page that changes. With largeBuffers, the files
// stay as the last checkpoint has left them, so a scrub compares even the busiest pages.
const smallBuffers, largeBuffers = "2MB", "64MB"

// nodeSettings have small caches, so that reads reach the files.
const nodeSettings = `native: {cache_bytes: 8388608}
postgres: {settings: {shared_buffers: %s}}
applications: {listen: ["127.0.0.1:%d"], accept_plain_text: true, databases: [%s]}
`

const shopPassword = "correct-horse"

var (
	removeBinaries = func() {}
	binaries       = sync.OnceValues(func() (cluster.Binaries, error) {
		b, remove, err := cluster.BuildTemp(context.Background())
		if err == nil {
			removeBinaries = remove
		}
		return b, err
	})
)

// pool has the healthy clusters of one kind that no test is using.
type pool struct {
	// ownPackages: each data node has its own locales and libraries, and there is a second application.
	ownPackages bool
	// sharedBuffers is PostgreSQL's setting. The default is smallBuffers.
	sharedBuffers string
	// pacedScrubs keeps the pauses of requested scrubs, for tests in which failover must stay armed.
	pacedScrubs bool

	mu   sync.Mutex
	rigs []*rig
}

var idle pool

// take returns nil if the pool is empty.
func (p *pool) take() (r *rig) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.rigs); n > 0 {
		r, p.rigs = p.rigs[n-1], p.rigs[:n-1]
	}
	return r
}

func (p *pool) put(r *rig) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rigs = append(p.rigs, r)
}

func (p *pool) destroy() {
	for r := p.take(); r != nil; r = p.take() {
		r.destroy()
	}
}

func TestMain(m *testing.M) {
	code := m.Run()
	idle.destroy()
	removeBinaries()
	os.Exit(code)
}

// rig is a cluster with its clients and its expected contents. One test uses it at a time.
type rig struct {
	*cluster.Cluster
	pool      *pool
	clients   clusterload.Clients
	shopPorts map[string]int
	// superuser is PostgreSQL's password. It is read once, because its file may be damaged later.
	superuser string
	model     *model
	// tests are those that have used the cluster, and loads counts their loads.
	tests []string
	loads int

	t   *testing.T
	ctx context.Context
	// spent: the cluster must not be used again.
	spent bool
}

// begin makes a test parallel. A long one only runs with KINESHIM_LONG=1.
func begin(t *testing.T, long bool) {
	testenv.Cluster(t, "damage-test")
	if long {
		testenv.Long(t, "damage-test")
	}
	t.Parallel()
}

// armedRig returns an armed cluster with data. It is passed on unless the test fails or spends it.
func armedRig(t *testing.T) *rig { return idle.armedRig(t) }

func (p *pool) armedRig(t *testing.T) *rig {
	r := p.take()
	if r == nil {
		return p.newRig(t, clusterDir(t))
	}
	r.use(t)
	r.armed()
	return r
}

// spentRig returns an armed cluster that is not passed on, with its primary and its standby.
func spentRig(t *testing.T) (r *rig, primary, standby string) { return armedRig(t).spend() }

// spend keeps the cluster from being passed on.
func (r *rig) spend() (_ *rig, primary, standby string) {
	r.spent = true
	primary = r.primary()
	return r, primary, cluster.Other(primary)
}

// clusterDir returns a directory with a short path that PostgreSQL's user may enter.
func clusterDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/tmp", "kineshim-")
	must(t, err)
	must(t, os.Chmod(dir, 0o755))
	return dir
}

// newRig creates a cluster in the directory, which is removed with it.
func newRig(t *testing.T, dir string) *rig { return idle.newRig(t, dir) }

func (p *pool) newRig(t *testing.T, dir string) *rig {
	r := &rig{pool: p, clients: clusterload.Clients{}, shopPorts: map[string]int{}, model: newModel()}
	password, extra := filepath.Join(dir, "shop-password"), map[string]string{}
	databases := fmt.Sprintf("{name: %s, password_file: %s}", shop, password)
	var mounts map[string][]cluster.Mount
	if p.ownPackages {
		databases += fmt.Sprintf(", {name: %s, password_file: %s, locale: %s}", books, password, booksLocale)
		mounts = copyPackages(t, dir)
	}
	for _, node := range cluster.DataNodes {
		r.shopPorts[node] = testenv.Port(t)
		extra[node] = fmt.Sprintf(nodeSettings, cmp.Or(p.sharedBuffers, smallBuffers), r.shopPorts[node], databases)
	}
	b, err := binaries()
	if err = errors.Join(err, os.WriteFile(password, []byte(shopPassword+"\n"), 0o600)); err == nil {
		r.Cluster, err = cluster.New(t.Context(), dir, cluster.Options{
			Binaries: b, JSONLogs: true, Extra: extra, Mounts: mounts, UnpacedScrubs: !p.pacedScrubs, AlwaysRewinds: cluster.A,
		})
	}
	if err != nil {
		t.Fatal(errors.Join(err, os.RemoveAll(dir)))
	}
	r.use(t)
	for _, node := range cluster.DataNodes {
		r.clients[node], err = audit.Dial(r.ClientURL(node))
		r.must(err)
	}
	var secrets struct{ Superuser string }
	text, err := os.ReadFile(filepath.Join(r.DataDir(cluster.A), "secrets.json"))
	r.must(errors.Join(err, json.Unmarshal(text, &secrets)))
	r.superuser = secrets.Superuser
	r.must(r.StartAll(r.ctx))
	r.armed()
	r.populate()
	return r
}

// use gives the cluster to a test until that ends.
func (r *rig) use(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testWithin)
	r.t, r.ctx, r.tests = t, ctx, append(r.tests, t.Name())
	t.Cleanup(func() {
		cancel()
		if t.Failed() {
			r.keepEvidence()
		}
		// The next test may expect an automatic switchover, of which a server has only one a day.
		if t.Failed() || r.spent || slices.ContainsFunc(cluster.DataNodes, r.hasHandedOver) {
			r.destroy()
			return
		}
		r.pool.put(r)
	})
}

func (r *rig) keepEvidence() {
	for _, node := range cluster.DataNodes {
		if s, err := r.Status(context.Background(), node); err == nil {
			r.t.Logf("the status at %s: primary %s, %s; %q", node, s.GetPrimary(), s.GetMode(), statusText(s))
		}
	}
	dir := cluster.EvidenceDirFor(r.t.Name())
	r.t.Logf("the cluster was used by %v; its logs and requests are kept in %s", r.tests, dir)
	if err := r.Keep(dir); err != nil {
		r.t.Logf("keep logs: %v", err)
	}
}

func (r *rig) destroy() {
	if err := errors.Join(r.clients.Close(), r.Destroy()); err != nil {
		fmt.Fprintln(os.Stderr, "destroy cluster:", err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r *rig) must(err error) {
	r.t.Helper()
	must(r.t, err)
}

// logf logs with the time, for comparison with the members' logs.
func (r *rig) logf(format string, args ...any) {
	r.t.Helper()
	r.t.Logf("%s %s", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// until waits until check returns "".
func (r *rig) until(what string, check func() string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, stepWithin)
	defer cancel()
	r.must(wait.Until(ctx, what, check))
}

// retry repeats a request until it succeeds.
func (r *rig) retry(what string, request func(context.Context) error) {
	r.t.Helper()
	r.until(what, func() string {
		ctx, cancel := context.WithTimeout(r.ctx, requestWithin)
		defer cancel()
		if err := request(ctx); err != nil {
			return err.Error()
		}
		return ""
	})
}

// untilStatus waits until a node's status satisfies a condition, and returns it.
func (r *rig) untilStatus(node, what string, holds func(*proto.StatusResponse) bool) (s *proto.StatusResponse) {
	r.t.Helper()
	r.until(what, func() string {
		var err error
		if s, err = r.Status(r.ctx, node); err != nil {
			return err.Error()
		} else if !holds(s) {
			return fmt.Sprintf("primary %s, %s; %q", s.GetPrimary(), s.GetMode(), statusText(s))
		}
		return ""
	})
	return s
}

// reports waits until a node's status passes a check.
func (r *rig) reports(node string, check cluster.Check) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, stepWithin)
	defer cancel()
	r.must(r.WaitStatus(ctx, node, "the status of "+node+" is as expected", check))
}

func (r *rig) status(node string) *proto.StatusResponse {
	r.t.Helper()
	s, err := r.StatusOf(r.ctx, node)
	r.must(err)
	return s
}

func (r *rig) armed() {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, stepWithin)
	defer cancel()
	r.must(r.WaitArmed(ctx))
}

// primary waits until a node serves, and returns it.
func (r *rig) primary() (node string) {
	r.t.Helper()
	r.until("a node serves", func() string {
		if node = r.Primary(r.ctx); node == "" {
			return "no gate is open"
		}
		return ""
	})
	return node
}

func (r *rig) serves(node string) {
	r.t.Helper()
	r.untilStatus(node, node+" serves", func(s *proto.StatusResponse) bool { return cluster.Self(s).GetGateOpen() })
}

// cutPower kills the members at the same moment, so that none reacts to another's death.
func (r *rig) cutPower(nodes ...string) {
	r.t.Helper()
	for _, node := range nodes {
		r.must(r.FreezeKineshim(node))
	}
	for _, node := range nodes {
		r.must(r.KillNode(node))
	}
}

// killBackend makes PostgreSQL recover from a crash, unless it is down already.
func (r *rig) killBackend(node string) {
	r.t.Helper()
	r.until("a backend is killed", func() string {
		if err := r.Signal(node, "backend", syscall.SIGKILL); err != nil && len(r.PostgresPIDs(node)) > 0 {
			return err.Error()
		}
		return ""
	})
}

func (r *rig) pgdata(node string) string { return filepath.Join(r.DataDir(node), "pgdata") }
