package upgrade

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// These are timeouts. A test that exceeds one has failed; they aren't performance targets.
const (
	buildWithin = 10 * time.Minute // with an empty build cache
	foundWithin = 2 * time.Minute
	armWithin   = 90 * time.Second
	askWithin   = 30 * time.Second
)

// testedReleases returns the previous release, or all of them in a long run.
func testedReleases() []Release {
	if testenv.IsLong() {
		return Releases
	}
	return []Release{Previous}
}

// long makes the test a parallel one that only long runs include.
func long(t *testing.T) {
	t.Helper()
	testenv.Long(t, "upgrade-test")
	t.Parallel()
}

// eachRelease makes the test a long one, with a subtest for each release.
func eachRelease(t *testing.T, try func(t *testing.T, release Release)) {
	t.Helper()
	long(t)
	for _, release := range Releases {
		t.Run(release.Name, func(t *testing.T) { try(t, release) })
	}
}

// programs are the binaries of all versions, each built once.
var programs struct {
	mu  sync.Mutex // guards what follows, and serializes builds
	dir string
	of  map[string]cluster.Binaries
}

func TestMain(m *testing.M) {
	code := m.Run()
	if err := os.RemoveAll(programs.dir); err != nil {
		fmt.Fprintln(os.Stderr, "clean up:", err)
		code = max(code, 1)
	}
	os.Exit(code)
}

// build returns the binaries that makes builds, and keeps them under the name.
func build(t *testing.T, name string,
	makes func(ctx context.Context, dir string) (cluster.Binaries, error)) cluster.Binaries {
	t.Helper()
	testenv.Cluster(t, "upgrade-test")
	programs.mu.Lock()
	defer programs.mu.Unlock()
	if b, ok := programs.of[name]; ok {
		return b
	}
	if programs.dir == "" {
		var err error
		programs.dir, err = os.MkdirTemp("/tmp", "kineshim-releases-")
		must(t, err)
		programs.of = map[string]cluster.Binaries{}
	}
	ctx, cancel := context.WithTimeout(t.Context(), buildWithin)
	defer cancel()
	began := time.Now()
	b, err := makes(ctx, filepath.Join(programs.dir, name))
	if errors.Is(err, ErrNoHistory) {
		testenv.Lacks(t, "a full clone of the repository: %v", err)
	}
	must(t, err)
	t.Logf("built %s in %s", name, time.Since(began).Round(100*time.Millisecond))
	programs.of[name] = b
	return b
}

// module is the checkout's root, relative to this package.
const module = "../../.."

func (r Release) binaries(t *testing.T) cluster.Binaries {
	t.Helper()
	testenv.Program(t, "git")
	return build(t, r.Name, func(ctx context.Context, dir string) (cluster.Binaries, error) {
		return r.Build(ctx, module, dir)
	})
}

// this builds the version under test.
func this(t *testing.T) cluster.Binaries {
	t.Helper()
	return build(t, "this version", func(ctx context.Context, dir string) (cluster.Binaries, error) {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return cluster.Binaries{}, err
		}
		return cluster.Build(ctx, dir)
	})
}

// must is for steps without which the test would mean nothing.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig is a cluster whose members change their versions.
type rig struct {
	*cluster.Cluster
	release  Release
	old, now cluster.Binaries
	versions map[string]cluster.Binaries // of nodes that have changed
	damaged  bool                        // by the test
	// clients are named after the node that they use; the one named both has both endpoints.
	clients clusterload.Clients
	loads   int
}

// both is the client that spreads its requests, as etcd's client does.
const both = "both"

// createdBy returns an armed cluster that the release has created.
func createdBy(t *testing.T, release Release, change ...func(*cluster.Options)) *rig {
	t.Helper()
	r := &rig{release: release, old: release.binaries(t), now: this(t), versions: map[string]cluster.Binaries{},
		clients: clusterload.Clients{}}
	network := cluster.Loopback()
	options := cluster.Options{Binaries: r.old, Network: network, Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
		Extra: map[string]string{}}
	for _, node := range cluster.DataNodes {
		options.Extra[node] = fmt.Sprintf("control_listen: %s:2382\n", network.Address(node))
	}
	for _, f := range change {
		f(&options)
	}
	ctx, cancel := context.WithTimeout(t.Context(), foundWithin)
	defer cancel()
	var err error
	r.Cluster, err = cluster.NewTemp(ctx, options)
	must(t, err)
	t.Cleanup(func() {
		if err := r.NoDamageFound(); err != nil && !r.damaged {
			t.Error(err)
		}
		if t.Failed() {
			t.Log(r.Evidence(t.Name()))
		}
		if err := r.Destroy(); err != nil {
			t.Error(err)
		}
	})
	must(t, r.StartAll(ctx))
	r.waitArmed(t)
	r.login(t, "")
	return r
}

// login makes the clients log in as the user.
func (r *rig) login(t *testing.T, user string) {
	t.Helper()
	for endpoint, nodes := range map[string][]string{cluster.A: {cluster.A}, cluster.B: {cluster.B},
		both: cluster.DataNodes} {
		r.clients[endpoint] = r.dial(t, user, nodes...)
	}
}

// dial creates a client for the nodes. Each user's password is the user's name.
func (r *rig) dial(t *testing.T, user string, nodes ...string) *clientv3.Client {
	t.Helper()
	var urls []string
	for _, node := range nodes {
		urls = append(urls, r.ClientURL(node))
	}
	config := audit.ClientConfig(urls)
	config.Username, config.Password = user, user
	c, err := clientv3.New(config)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func (r *rig) waitArmed(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	must(t, r.WaitArmed(ctx))
}

func (r *rig) primary(t *testing.T) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	p, err := r.WaitPrimary(ctx)
	must(t, err)
	return p
}

// switchover makes the node the primary.
func (r *rig) switchover(t *testing.T, to string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), askWithin)
	defer cancel()
	must(t, r.Switchover(ctx, to))
}

// change stops the node cleanly, as `systemctl restart` does, and starts it with the binaries.
func (r *rig) change(t *testing.T, node string, to cluster.Binaries) {
	t.Helper()
	must(t, r.Stop(t.Context(), node))
	r.use(t, node, to)
	must(t, r.Start(t.Context(), node))
}

// use makes the node run the binaries from its next start on.
func (r *rig) use(t *testing.T, node string, b cluster.Binaries) {
	t.Helper()
	must(t, r.ChangeRelease(node, b))
	r.versions[node] = b
}

// runs returns the node's current binaries.
func (r *rig) runs(node string) cluster.Binaries {
	if b, ok := r.versions[node]; ok {
		return b
	}
	return r.old
}

// runsOn checks that both data nodes report this release, or that neither does.
func (r *rig) runsOn(t *testing.T, release Release, want bool) {
	t.Helper()
	for _, node := range cluster.DataNodes {
		s, err := r.StatusOf(t.Context(), node)
		must(t, err)
		if v := cluster.Self(s).GetVersion(); (v == release.version()) != want {
			t.Fatalf("%s runs version %q; of release %s: want %t", node, v, release.Name, want)
		}
	}
}

// waitStatus waits until the node's status is as wanted. Releases before 0.4.0 report no condition
// codes, so these tests read the other fields.
func (r *rig) waitStatus(t *testing.T, via, what string, wanted func(*proto.StatusResponse) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), askWithin)
	defer cancel()
	must(t, r.WaitStatus(ctx, via, what, func(s *proto.StatusResponse) string {
		if wanted(s) {
			return ""
		}
		return s.String()
	}))
}

// setPaused pauses automatic failover, or resumes it.
func (r *rig) setPaused(t *testing.T, via string, paused bool) {
	t.Helper()
	control, err := r.Control(via)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), askWithin)
	defer cancel()
	_, err = control.SetPaused(ctx, &proto.SetPausedRequest{Paused: paused, Operator: "test"})
	must(t, err)
}
