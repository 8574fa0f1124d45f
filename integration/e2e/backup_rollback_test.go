package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/testkit/livedir"
)

// All three machines go back, so no member can notice. Each of the two remedies is followed once.
func TestBackup_RolledBackMachines(t *testing.T) {
	if engine() == config.EngineKine {
		t.Skip("needs a cluster with the native engine")
	}
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	backup := func(args ...string) {
		t.Helper()
		must(t, prints(r.shimctlCommand(ctx, r.primary(t), append([]string{"backup"}, args...)...), 0))
	}
	nas := filepath.Join(sharedDir(t), "nas")
	must(t, os.Mkdir(nas, 0o777))
	must(t, os.Chmod(nas, 0o777))
	backup("setup", nas, "--same-disk", "--interval", "1s")
	for remedy, newKeys := range []int{1, 10} { // the live revision is below the backup's, and then above it
		tried, added := fmt.Sprint("/tried/", remedy, "/"), fmt.Sprint("/new/", remedy, "/")
		r.createKeys(t, fmt.Sprint("/before/", remedy, "/"), 2)
		backup("verify")
		r.whileStopped(ctx, t, func(dir string) { must(t, livedir.Archive(dir+".image", dir)) })
		r.waitDiverged(ctx, t, health.OK) // a restart is no rollback
		r.createKeys(t, tried, 5)
		backup("verify")

		must(t, os.Rename(nas, nas+".unmounted"))
		r.whileStopped(ctx, t, func(dir string) {
			must(t, os.RemoveAll(dir))
			must(t, os.Rename(dir+".image", dir))
		})
		r.createKeys(t, added, newKeys)
		must(t, os.Rename(nas+".unmounted", nas))
		advice := r.waitDiverged(ctx, t, health.Failing).Remedy[remedy]
		backup("verify")

		_, command, _ := strings.Cut(advice, "sudo shimctl backup ")
		backup(append(strings.Fields(command), "--yes")...)
		r.waitDiverged(ctx, t, health.OK)
		hasAdded, hasTried := r.has(t, cluster.A, added+"0"), r.has(t, cluster.A, tried+"4")
		if keeps := remedy == 0; hasAdded != keeps || hasTried == keeps {
			t.Fatalf("after %q, the new key exists: %v; the lost key exists: %v", advice, hasAdded, hasTried)
		}
	}
	backup("verify")
}

func (r *rig) createKeys(t *testing.T, prefix string, n int) {
	t.Helper()
	for i := range n {
		r.create(t, cluster.A, fmt.Sprint(prefix, i))
	}
}

// whileStopped restarts the cluster, and calls f with each member's directory in between.
func (r *rig) whileStopped(ctx context.Context, t *testing.T, f func(dir string)) {
	t.Helper()
	must(t, r.StopAll(ctx))
	for _, node := range cluster.Nodes {
		f(r.DataDir(node))
	}
	must(t, r.StartAll(ctx))
	must(t, r.WaitArmed(ctx))
}

// waitDiverged waits until both servers report backup_diverged with a status.
func (r *rig) waitDiverged(ctx context.Context, t *testing.T, want health.Status) (c health.Condition) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, armWithin)
	defer cancel()
	for _, node := range []string{cluster.A, cluster.B} {
		must(t, r.WaitStatus(ctx, node, fmt.Sprint("backup_diverged is ", want), func(s *proto.StatusResponse) string {
			c = cluster.Condition(s, healthcode.BackupDiverged, "")
			if c.Status != want {
				return fmt.Sprintf("%+v; %v", c, s.GetBackup())
			}
			return ""
		}))
	}
	return c
}
