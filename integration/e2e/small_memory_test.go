package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

const smallMemory = 400_000_000

// memoryCgroup creates a cgroup with a limit, below this process's own. It returns the directory, and
// a function that counts the processes that the kernel has killed in it.
func memoryCgroup(t *testing.T, name string) (dir string, kills func() string) {
	testenv.Root(t)
	own, err := os.ReadFile("/proc/self/cgroup")
	must(t, err)
	limit, events := "memory.max", "memory.events"
	if v1 := regexp.MustCompile(`(?m):memory:(.*)$`).FindSubmatch(own); v1 != nil {
		dir, limit, events = "/sys/fs/cgroup/memory"+string(v1[1]), "memory.limit_in_bytes", "memory.oom_control"
	} else if v2 := regexp.MustCompile(`(?m)^0::(.*)$`).FindSubmatch(own); v2 != nil {
		dir = "/sys/fs/cgroup" + filepath.Dir(string(v2[1])) // one with processes can't limit its children
	}
	dir = filepath.Join(dir, fmt.Sprintf("kineshim-test-%d-%s", os.Getpid(), name))
	if err = os.Mkdir(dir, 0o755); err == nil {
		t.Cleanup(func() { must(t, os.Remove(dir)) })
		err = os.WriteFile(filepath.Join(dir, limit), fmt.Append(nil, smallMemory), 0o644)
	}
	if err != nil {
		t.Skipf("needs a writable cgroup with the memory controller: %v", err)
	}
	return dir, func() string {
		text, err := os.ReadFile(filepath.Join(dir, events))
		must(t, err)
		return regexp.MustCompile(`oom_kill \d+`).FindString(string(text))
	}
}

// Each node, with its PostgreSQL and their page cache, has less memory than its files take.
func TestSmallMemory_NodesKeepServing(t *testing.T) {
	testenv.Long(t, "cluster-test")
	cgroups, kills := map[string]string{}, map[string]func() string{}
	for _, node := range cluster.DataNodes {
		cgroups[node], kills[node] = memoryCgroup(t, node)
	}
	t.Setenv("TMPDIR", "/var/tmp") // files on a tmpfs would count as memory that can't be reclaimed
	r, ctx := ownCluster(t, func(o *cluster.Options) { o.Cgroups, o.OnDisk = cgroups, true })
	p := r.primary(t)
	steady := benchmark.Steady{Shape: benchmark.Busy}
	for _, node := range []string{p, cluster.Other(p)} {
		server, err := benchmark.Dial(strings.TrimPrefix(r.ClientURL(node), "http://"))
		must(t, err)
		defer server.Close()
		steady.Servers = append(steady.Servers, server)
	}
	must(t, steady.Prepare(ctx))
	const burst = 100_000
	must(t, steady.Servers[0].Fill(ctx, burst, 1024, func(i int) *benchmark.Key {
		return &benchmark.Key{Name: fmt.Sprintf("/burst/%06d", i)}
	}))

	// Both API servers start, and the backup begins, while Kubernetes continues.
	var work sync.WaitGroup
	for _, node := range cluster.DataNodes {
		for kind := range 50 {
			work.Go(func() {
				got, err := r.clients[node].Get(ctx, fmt.Sprintf("/registry/kind-%02d/", kind), clientv3.WithPrefix())
				if err != nil || len(got.Kvs) != 200 {
					t.Errorf("list through %s: %v", node, err)
				}
			})
		}
	}
	work.Go(func() {
		if result := steady.Run(ctx, 20*time.Second); result.Errors > 0 {
			t.Errorf("%d errors, the first: %s", result.Errors, result.FirstError)
		}
	})
	setup := r.shimctlCommand(ctx, p, "backup", "setup", filepath.Join(sharedDir(t), "nas"), "--same-disk")
	err := prints(setup, 0, "Verified: ")
	work.Wait()
	must(t, err)
	must(t, prints(r.shimctlCommand(ctx, p, "snapshot", "save", filepath.Join(t.TempDir(), "snap")), 0))
	if now := r.primary(t); now != p {
		t.Errorf("the cluster has failed over to %s", now)
	}

	must(t, r.KillNode(p))
	r.create(t, cluster.Other(p), "/after")
	r.start(t, p)
	r.waitArmed(t)
	if got := r.count(t, "/burst/"); got != burst {
		t.Errorf("%d keys, want %d", got, burst)
	}
	for _, node := range cluster.DataNodes {
		if got := kills[node](); got != "oom_kill 0" {
			t.Errorf("%s: %s", node, got)
		}
		t.Logf("%s: kineshim has %d MB", node, r.resident(t, node)>>20)
	}
}
