package e2e

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

// emergencyScript returns the emergency page's commands that delete keys, for a node of the test.
func (r *rig) emergencyScript(ctx context.Context, t *testing.T, node string) *exec.Cmd {
	page, err := os.ReadFile("../../docs/recover/emergency.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "## The keys outgrow memory\n")
	script := regexp.MustCompile(`(?s)export ETCDCTL_ENDPOINTS=.*?\n\n`).FindString(section)

	const socket = "/var/lib/kineshim/control.sock"
	if !strings.Contains(script, socket) {
		t.Fatalf("the page's commands don't use the control socket: %q", script)
	}
	return exec.CommandContext(ctx, "sh", "-c", strings.ReplaceAll(script, socket, r.SocketPath(node)))
}

// Only the standby is small. Its limit is 16 MiB, or about 73,000 of these keys.
func TestMemoryLimit_AlarmRefusalAndWayOut(t *testing.T) {
	testenv.Root(t)
	testenv.Program(t, "etcdctl")
	mounts, err := cluster.WithMemory(filepath.Join(t.TempDir(), "meminfo"), 64<<20)
	must(t, err)
	r, ctx := ownCluster(t, func(o *cluster.Options) { o.Mounts = map[string][]cluster.Mount{cluster.B: mounts} })
	if r.primary(t) != cluster.A {
		must(t, r.Switchover(ctx, cluster.A))
		r.waitArmed(t)
	}
	for _, code := range []health.Code{healthcode.KeysNearLimit, healthcode.KeysRefused, healthcode.CompactionMissing} {
		r.reports(t, cluster.B, cluster.Passing(code, ""))
	}

	keys := clusterload.Filler{Prefix: "/registry/events/" + strings.Repeat("n", 95) + "/"}
	r.create(t, cluster.A, "/registry/pods/kept")
	must(t, keys.Add(ctx, r.clients[cluster.B], 55_000))
	r.reports(t, cluster.B, cluster.Failing(healthcode.KeysNearLimit, ""))
	if err := keys.Add(ctx, r.clients[cluster.B], 30_000); !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Fatalf("error %v after %d keys; want NOSPACE", err, keys.Count)
	}
	r.reports(t, cluster.A, cluster.Failing(healthcode.KeysRefused, ""))
	must(t, prints(r.shimctlCommand(ctx, cluster.A, "status"), 0, "64.0 MiB of b", "#the-keys-outgrow-memory",
		"shimctl status usage --sort keys"))
	must(t, r.mostNumerous(ctx, cluster.A, "events", keys.Count))

	must(t, r.KillNode(cluster.A))
	r.eventually(t, "an update after the failover", func(ctx context.Context) error {
		_, err := r.clients[cluster.B].Put(ctx, "/registry/pods/kept", "updated")
		return err
	})
	r.start(t, cluster.A)
	r.waitArmed(t)
	r.reports(t, cluster.A, cluster.Failing(healthcode.KeysRefused, ""))
	if err := keys.Add(ctx, r.clients[cluster.A], 100); !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Fatalf("error %v after the failover; want NOSPACE", err)
	}

	out, err := r.emergencyScript(ctx, t, cluster.A).CombinedOutput()
	if events, pods := r.count(t, "/registry/events/"), r.count(t, "/registry/pods/"); events != 0 || pods != 1 {
		t.Fatalf("%d events and %d pods are left; want 0 and 1. The commands: %v\n%s", events, pods, err, out)
	}
	r.reports(t, cluster.A, cluster.Passing(healthcode.KeysRefused, ""))

	created, err := r.clients[cluster.A].Put(ctx, "/registry/pods/new", "")
	must(t, err)
	_, err = r.clients[cluster.A].Compact(ctx, created.Header.Revision) // as Kubernetes does
	must(t, err)
	r.reports(t, cluster.A, cluster.Passing(healthcode.KeysNearLimit, ""))
	r.verify(t)
}
