package upgrade

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
)

// tooOld is the newest release that this version refuses.
const tooOld = "0.6.0"

// A site skips a release, although the package refuses. The old primary keeps serving.
func TestTooOldPrimary_ServesUntilItIsUpgraded(t *testing.T) {
	r := createdBy(t, releaseNamed(tooOld))
	s, l := r.store(t), r.startLoad(t)
	older := r.primary(t)
	newer := cluster.Other(older)

	r.change(t, cluster.Witness, r.now)
	r.waitArmed(t)
	r.requirePackage(t, newer, false)

	r.change(t, newer, r.now)
	r.requireRefusal(t, older)
	l.waitWrite(t, older, l.Now())

	// A primary that restarts needs a majority.
	must(t, r.KillNode(cluster.Witness))
	r.change(t, older, r.old)
	r.waitFor(t, newer, cluster.Failing(health.DatastoreUnavailable, ""))
	r.requireRefusal(t, older)
	must(t, r.Start(t.Context(), cluster.Witness))
	l.waitWrite(t, older, l.Now())

	r.followRemedy(t, older)
	l.finish(t)
	s.check(t)
}

// A standby was off during the upgrade. It becomes the Raft leader while the primary restarts, and
// can only return the leadership through the witness.
func TestTooOldStandby_DoesNotLockOutThePrimary(t *testing.T) {
	r := createdBy(t, releaseNamed(tooOld))
	s, l := r.store(t), r.startLoad(t)
	newer := r.primary(t)
	older := cluster.Other(newer)

	must(t, r.Stop(t.Context(), older))
	r.change(t, cluster.Witness, r.now)
	r.change(t, newer, r.now)
	l.waitWrite(t, newer, l.Now())
	r.requirePackage(t, newer, true)

	must(t, r.Start(t.Context(), older))
	r.requireRefusal(t, older)
	l.waitWrite(t, newer, l.Now())

	must(t, r.Stop(t.Context(), newer))
	r.waitStatus(t, older, "it leads", func(s *proto.StatusResponse) bool { return s.GetLeader() == r.Name(older) })
	must(t, r.Start(t.Context(), newer))
	l.waitWrite(t, newer, l.Now())
	r.requireRefusal(t, older)

	r.followRemedy(t, older)
	l.finish(t)
	s.check(t)
}

// Only one server had the new package when the power failed, and both are in sync.
func TestTooOldServer_AfterPowerCut(t *testing.T) {
	for _, older := range cluster.DataNodes {
		t.Run(older, func(t *testing.T) {
			r := createdBy(t, releaseNamed(tooOld))
			s, l := r.store(t), r.startLoad(t)

			r.killAll(t)
			r.use(t, cluster.Other(older), r.now)
			must(t, r.StartAll(t.Context()))
			l.waitWrite(t, r.primary(t), l.Now())
			r.requireRefusal(t, older)

			r.followRemedy(t, older)
			r.change(t, cluster.Witness, r.now)
			r.waitArmed(t)
			l.finish(t)
			s.check(t)
		})
	}
}

func (r *rig) waitFor(t *testing.T, via string, check cluster.Check) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	must(t, r.WaitStatus(ctx, via, "the expected condition", check))
}

// requireRefusal checks that the newer server names the remedy, and that nothing offers to abandon a server.
func (r *rig) requireRefusal(t *testing.T, older string) {
	t.Helper()
	newer := cluster.Other(older)
	r.waitFor(t, newer, cluster.Failing(healthcode.MemberOutdated, r.Name(older)))

	for _, c := range []struct {
		node, command string
		fails         bool
	}{
		{newer, "status", true},
		{newer, "status --wide", true},
		{newer, "upgrade-check", false},
		{newer, "serve --alone --dry-run", true},
		{newer, "promote " + r.Name(newer) + " --force", true},
		{older, "status", true},
	} {
		args := append([]string{"--socket", r.SocketPath(c.node)}, strings.Fields(c.command)...)
		out, err := output(t.Context(), r.runs(c.node).Shimctl, args...)
		t.Logf("%s$ shimctl %s\n%s", c.node, c.command, out)

		namesRemedy := strings.Contains(strings.Join(strings.Fields(out), " "), "sudo systemctl stop kineshim")
		offersLoss := strings.Contains(out, "--force") || strings.Contains(out, "--alone")
		if (err != nil) != c.fails || offersLoss || (c.node == newer && !namesRemedy) {
			t.Errorf("%s on %s: failed = %t, names the remedy = %t, offers a loss = %t",
				c.command, c.node, err != nil, namesRemedy, offersLoss)
		}
	}

	status, err := r.StatusOf(t.Context(), older)
	must(t, err)
	if void := cluster.Self(status).GetVoid(); void != "" {
		t.Fatalf("%s is void: %s", older, void)
	}
}

// followRemedy stops the older server, installs this version, and starts it.
func (r *rig) followRemedy(t *testing.T, older string) {
	t.Helper()
	r.requirePackage(t, older, false)
	must(t, r.Stop(t.Context(), older))
	r.requirePackage(t, older, true)
	r.use(t, older, r.now)
	must(t, r.Start(t.Context(), older))

	r.waitArmed(t)
	r.waitFor(t, cluster.Other(older), cluster.Passing(healthcode.MemberOutdated, r.Name(older)))
	must(t, r.Verify(t.Context()))
}

// requirePackage checks whether this version's package would install on the server.
func (r *rig) requirePackage(t *testing.T, server string, installs bool) {
	t.Helper()
	script, err := os.ReadFile(module + "/deploy/packages/preinst.sh")
	must(t, err)
	text := strings.NewReplacer("@NAME@", "kineshim", "@PREFIX@/bin/shimctl", r.runs(server).Shimctl,
		config.DefaultNodeFile, t.TempDir()+"/none").Replace(string(script))

	cmd := exec.CommandContext(t.Context(), "sh", "-c", text, "preinst", "upgrade")
	cmd.Env = append(os.Environ(), "KINESHIM_SOCKET="+r.SocketPath(server))
	out, err := cmd.CombinedOutput()
	if (err == nil) != installs || strings.Contains(string(out), tooOld) == installs {
		t.Fatalf("preinst.sh on %s: %v; want installed = %t\n%s", server, err, installs, out)
	}
}
