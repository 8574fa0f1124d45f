package upgrade

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
)

func TestSettings_AcrossVersions(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		r := createdBy(t, release)
		hours := 0
		set := func(node, want string) {
			t.Helper()
			hours++ // so that each call is a change
			cmd := exec.CommandContext(t.Context(), r.now.Shimctl, "--socket", r.SocketPath(node), "config", "set", "--yes")
			cmd.Stdin = strings.NewReader(fmt.Sprintf("alarms: {not_armed_after: %dh}", hours))
			if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
				t.Fatalf("config set on %s: %v, want %q in:\n%s", node, err, want, out)
			}
		}
		upgrade := func(node string, to cluster.Binaries) {
			t.Helper()
			r.change(t, node, to)
			r.waitArmed(t)
		}
		const ignores = "its version ignores the cluster settings for alarms"
		upgrade(cluster.B, r.now)
		if !release.before("0.3.0") { // it has cluster settings, so each version applies the other's
			for _, node := range cluster.DataNodes {
				set(node, r.Name(cluster.Other(node))+": up to date")
			}
			return
		}
		set(cluster.A, "doesn't support the command")
		set(cluster.B, "upgrade it to 0.3.0 or later first")
		upgrade(cluster.A, r.now)
		set(cluster.A, r.Name(cluster.Witness)+": "+ignores)
		upgrade(cluster.Witness, r.now)
		set(cluster.A, r.Name(cluster.Witness)+": up to date")

		upgrade(cluster.Witness, r.old)
		upgrade(cluster.B, r.old)
		r.waitStatus(t, cluster.A, "both older members are reported", func(s *proto.StatusResponse) bool {
			return strings.Count(strings.Join(s.GetWarnings(), "\n"), ignores) == 2
		})
	})
}
