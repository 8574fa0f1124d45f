package upgrade

import (
	"context"
	"crypto/tls"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/record"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// upgradeStopped stops all members, and starts this version on their data.
func (r *rig) upgradeStopped(t *testing.T, stop func(*testing.T)) {
	t.Helper()
	r.runsOn(t, r.release, true)
	stop(t)

	for _, node := range []string{cluster.Witness, cluster.A, cluster.B} {
		r.use(t, node, r.now)
		must(t, r.Start(t.Context(), node))
	}
	r.waitArmed(t)
	r.runsOn(t, r.release, false)
}

// stopAll stops the members in the manual's order.
func (r *rig) stopAll(t *testing.T) {
	t.Helper()
	primary := r.primary(t)
	for _, node := range []string{cluster.Other(primary), primary, cluster.Witness} {
		must(t, r.Stop(t.Context(), node))
	}
}

func (r *rig) killAll(t *testing.T) {
	t.Helper()
	for _, node := range cluster.Nodes {
		must(t, r.KillNode(node))
	}
}

// The release writes through every API, fails over, and is stopped under load. This version has all
// of that, also after it has raised the level and failed over.
func TestStoppedUpgrade_KeepsEverything(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		db := newShop(t)
		r := createdBy(t, release, db.configure)
		db.fill(t.Context(), t, r)
		wantRows := db.rows(t.Context(), t, r)
		s := r.store(t)
		l := r.startLoad(t)
		l.kill(t, r.primary(t))

		check := func() {
			t.Helper()
			s.check(t)
			// A sequence jumps ahead in a failover, so only the rows are the same.
			_, want, _ := strings.Cut(wantRows, " ")
			if _, got, _ := strings.Cut(db.rows(t.Context(), t, r), " "); got != want {
				t.Errorf("the database has %s\nwant %s", short(got), short(want))
			}
		}

		r.upgradeStopped(t, r.stopAll)
		r.waitLevel(t, release.InitialLevel)
		check()
		must(t, r.Verify(t.Context()))

		r.finishUpgrade(t)
		r.waitLevel(t, record.NewestLevel)
		l.kill(t, r.primary(t))
		l.finish(t)
		check()
	})
}

// After a replacement and `serve --alone`, the Raft logs start with a snapshot, and some releases have
// renewed the CA and the passwords. The members are killed, so this version also recovers from a crash.
func TestStoppedUpgrade_OfRepairedCluster(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		r := createdBy(t, release)
		r.replace(t, cluster.B)
		r.waitArmed(t)
		// A follower learns that a little later.
		r.waitStatus(t, cluster.B, "it is paired", func(s *proto.StatusResponse) bool { return s.GetMode() == "paired" })

		must(t, r.KillNode(cluster.A))
		must(t, r.KillNode(cluster.Witness))
		r.serveAlone(t, cluster.B)
		r.replace(t, cluster.Witness)
		r.replace(t, cluster.A)
		r.waitArmed(t)
		s := r.store(t)
		l := r.startLoad(t)

		r.upgradeStopped(t, r.killAll)
		s.check(t)

		for range cluster.DataNodes {
			l.kill(t, r.primary(t))
		}
		l.finish(t)
		s.check(t)
	})
}

// replace re-enrolls the node, with `shimctl node replace` and `join`, and starts it.
func (r *rig) replace(t *testing.T, node string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	// It is refused until the third member has joined.
	testenv.Within(t, armWithin, node+" is replaced", func() error { return r.Replace(ctx, r.primary(t), node, true) })
	must(t, r.Start(ctx, node))
}

// serveAlone makes the node serve without the others, which are lost, on an operator's behalf.
func (r *rig) serveAlone(t *testing.T, node string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*askWithin) // outlasts the polling, to keep the last refusal
	defer cancel()
	// It is refused until the others have been unreachable for a while.
	testenv.Within(t, askWithin, node+" serves alone", func() error {
		cmd := exec.CommandContext(ctx, r.old.Shimctl, "--socket", r.SocketPath(node), "serve", "--alone")
		cmd.Stdin = strings.NewReader("serve alone\n")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// This version has the release's cluster settings, and continues its backup.
func TestStoppedUpgrade_KeepsSettingsAndBackup(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		if release.before("0.3.0") {
			t.Skip("this release has no cluster settings or backups")
		}
		const setting = "not_armed_after: 7h"
		r := createdBy(t, release)
		s := r.store(t)
		r.setSettings(t, r.old, cluster.A, "alarms:\n  "+setting+"\n")
		from := r.setUpBackup(t.Context(), t)
		r.waitBackedUp(t, s.last)

		r.upgradeStopped(t, r.stopAll)
		for _, node := range cluster.DataNodes {
			out, err := output(t.Context(), r.now.Shimctl, "--socket", r.SocketPath(node), "config", "get")
			if err != nil || !strings.Contains(out, setting) {
				t.Errorf("config get on %s: %v; want %q in:\n%s", node, err, setting, out)
			}
		}

		r.waitBackedUp(t, s.changeKeys(t.Context(), t))
		want := s.lookAtBackedUp(t.Context(), t, cluster.A)
		must(t, r.Abandon())
		s.recoverFrom(t, from, want)
	})
}

// k3s keeps the certificates that the release has issued, whether or not it restarts.
func TestStoppedUpgrade_KeepsClientCertificates(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		if release.before("0.2.0") {
			t.Skip("this release issues no client certificates")
		}
		r := &k3sRig{k3s: map[string]*tls.Config{}}
		r.rig = createdBy(t, release, func(o *cluster.Options) { o.Network, o.Extra, o.Certificates = "", nil, true })
		for _, node := range cluster.DataNodes {
			r.k3s[node] = r.startedNow(t, node)
		}

		r.upgradeStopped(t, r.stopAll)
		r.requireWrites(t, cluster.DataNodes...)
	})
}

func TestStoppedUpgrade_KeepsRemoteWitness(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		if release.before("0.6.0") {
			t.Skip("this release has no remote witness")
		}
		r := createdBy(t, release, func(o *cluster.Options) { o.RemoteWitness = true })
		l := r.startLoad(t)

		r.upgradeStopped(t, r.stopAll)
		l.kill(t, r.primary(t))
		l.finish(t)
	})
}
