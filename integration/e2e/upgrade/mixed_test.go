package upgrade

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/record"
	"kineshim/proto"
)

// In every mixture of versions, each member is killed, each data node also as the primary. No
// acknowledged write is lost, and everything stored is still there.
func TestUpgrade_EveryOrderWithFailovers(t *testing.T) {
	long(t)
	for _, order := range Orders() {
		t.Run(strings.Join(order, " "), func(t *testing.T) {
			r := createdBy(t, Previous) // a new one: the record keeps its last 200 events only
			s := r.store(t)
			l := r.startLoad(t)
			for _, to := range []cluster.Binaries{r.now, r.old} {
				for _, node := range order {
					l.change(t, node, to)
					for range cluster.DataNodes {
						l.kill(t, r.primary(t))
					}
					l.kill(t, cluster.Witness)
				}
				s.check(t)
			}
			l.finish(t)
		})
		if t.Failed() {
			return // the others would fail the same way
		}
	}
}

// Members of this version can join with the release's tokens, whichever version the first node
// runs. The cluster starts at the level that all of them support.
func TestJoin_WithTokensOfRelease(t *testing.T) {
	long(t)
	now := this(t)
	for _, c := range []struct {
		name      string
		afterInit map[string]cluster.Binaries
		level     uint32
	}{
		{"the newcomers change", map[string]cluster.Binaries{cluster.B: now, cluster.Witness: now}, Previous.Level},
		{"the founder changes", map[string]cluster.Binaries{cluster.A: now}, Previous.Level},
		{"all change", map[string]cluster.Binaries{cluster.A: now, cluster.B: now, cluster.Witness: now},
			record.NewestLevel},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := createdBy(t, Previous, func(o *cluster.Options) { o.AfterInit = c.afterInit })
			r.waitLevel(t, c.level)
			r.store(t)
		})
	}
}

func (r *rig) waitLevel(t *testing.T, level uint32) {
	t.Helper()
	r.waitStatus(t, cluster.A, fmt.Sprint("level ", level),
		func(s *proto.StatusResponse) bool { return s.GetLevel() == level })
}

// The release enrolls replacements, and they join as this version.
func TestReplace_WithEnrollmentOfRelease(t *testing.T) {
	long(t)
	r := createdBy(t, Previous)
	l := r.startLoad(t)

	for _, node := range []string{cluster.Witness, cluster.Other(r.primary(t))} {
		r.use(t, node, r.now)
		r.replace(t, node)
		r.waitArmed(t)
	}

	l.kill(t, r.primary(t))
	l.finish(t)
}

// Each version applies the cluster settings that the other one has stored.
func TestSettings_AcrossVersions(t *testing.T) {
	long(t)
	r := createdBy(t, Previous)
	r.change(t, cluster.B, r.now)
	r.waitArmed(t)

	for i, node := range cluster.DataNodes {
		out := r.setSettings(t, r.now, node, fmt.Sprintf("alarms: {not_armed_after: %dh}", i+1), "--yes")
		if want := r.Name(cluster.Other(node)) + ": up to date"; !strings.Contains(out, want) {
			t.Errorf("config set on %s doesn't say %q:\n%s", node, want, out)
		}
	}
}

// setSettings runs `shimctl config set`, and returns what it prints.
func (r *rig) setSettings(t *testing.T, with cluster.Binaries, via, settings string, flags ...string) string {
	t.Helper()
	args := append([]string{"--socket", r.SocketPath(via), "config", "set"}, flags...)
	cmd := exec.CommandContext(t.Context(), with.Shimctl, args...)
	cmd.Stdin = strings.NewReader(settings)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("config set on %s: %v\n%s", via, err, out)
	}
	return string(out)
}

// A renewal of the CA completes whichever version is the primary.
func TestRenewal_CompletesBetweenVersions(t *testing.T) {
	long(t)
	r := createdBy(t, Previous, func(o *cluster.Options) { o.Network, o.Extra = "", nil })
	l := r.startLoad(t)
	older := r.primary(t)
	newer := cluster.Other(older)
	l.change(t, newer, r.now)

	r.renew(t, older)
	r.waitArmed(t)
	r.switchover(t, newer)
	r.waitArmed(t)
	r.renew(t, older)

	r.waitArmed(t)
	l.kill(t, newer)
	l.finish(t)
}

// renew renews the cluster's CA through the node.
func (r *rig) renew(t *testing.T, via string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	out, err := output(ctx, r.now.Shimctl, "--socket", r.SocketPath(via), "certificates", "renew")
	if err != nil || !strings.Contains(out, "has a new certificate authority") {
		t.Fatalf("certificates renew: %v: %s", err, out)
	}
}
