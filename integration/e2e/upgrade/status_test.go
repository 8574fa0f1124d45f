package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

// Each version's shimctl understands each version's daemon, also about what only the other server has observed.
func TestStatus_AcrossVersions(t *testing.T) {
	long(t)
	r := createdBy(t, Previous)
	older := r.primary(t)
	newer := cluster.Other(older)
	r.change(t, newer, r.now)
	r.waitArmed(t)

	for _, node := range cluster.DataNodes {
		r.changeWithoutRestart(t, node, "max_wait: 7s\n")
	}
	for _, node := range cluster.DataNodes {
		other := r.Name(cluster.Other(node))
		r.waitFor(t, node, cluster.Failing(healthcode.SettingsUnapplied, other))
		r.bothShimctlsShow(t, node, healthcode.SettingsUnapplied,
			other+": the service must be restarted to apply max_wait")
	}

	for _, survivor := range cluster.DataNodes {
		lost := cluster.Other(survivor)
		must(t, r.KillNode(cluster.Witness))
		must(t, r.KillNode(lost))
		r.bothShimctlsShow(t, survivor, health.DatastoreUnavailable, r.Name(lost)+" is unreachable", "do: bring back")

		must(t, r.StartAll(t.Context()))
		r.waitArmed(t)
	}
}

// changeWithoutRestart adds a line to the server's configuration file, and reloads it.
func (r *rig) changeWithoutRestart(t *testing.T, node, line string) {
	t.Helper()
	file := filepath.Join(r.Dir(), node+".yaml")
	text, err := os.ReadFile(file)
	must(t, err)
	must(t, os.WriteFile(file, append(text, line...), 0o644))

	_, err = output(t.Context(), r.runs(node).Kineshim, "reload", "--config", file)
	must(t, err)
}

// bothShimctlsShow waits until both versions print the code and the words, and then checks their JSON.
func (r *rig) bothShimctlsShow(t *testing.T, via string, code health.Code, words ...string) {
	t.Helper()
	for name, version := range map[string]cluster.Binaries{Previous.Name: r.old, "this version": r.now} {
		what := fmt.Sprintf("shimctl of %s on %s", name, via)
		status := func(flags ...string) string {
			args := append([]string{"--socket", r.SocketPath(via), "status"}, flags...)
			out, _ := output(t.Context(), version.Shimctl, args...) // it fails unless failover is armed
			return out
		}

		var text string
		testenv.Within(t, askWithin, what, func() error {
			text = status()
			for _, want := range append(words, string(code)) {
				if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
					return fmt.Errorf("want %q in:\n%s", want, text)
				}
			}
			return nil
		})
		t.Logf("%s:\n%s", what, text)

		if json := status("-o", "json"); !strings.Contains(json, string(code)) || strings.Contains(json, `"encoded"`) {
			t.Errorf("%s: want %s, and no encoded copies, in:\n%s", what, code, json)
		}
	}
}
