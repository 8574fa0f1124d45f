package upgrade

import (
	"context"
	"testing"

	"kineshim/integration/harness/cluster"
)

// This version restores a release's snapshots, in each format that the release can save.
func TestSnapshot_OfReleaseIsRestored(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		r := createdBy(t, release)
		s := r.store(t)
		want := s.lookAtRestorable(t, cluster.A)

		files := []string{s.file("stored.snap")}
		hasTwoFormats := !release.before("0.2.0") && !releaseNamed("0.7.0").before(release.Name)
		if hasTwoFormats {
			files = append(files, s.file("stream.snap"))
			r.snapshot(t, r.old, "save", "--format", "kineshim", s.file("stream.snap"))
		}

		r.upgradeStopped(t, r.stopAll)
		for _, file := range files {
			s.restore(t, r.now, file, want)
		}
	})
}

func TestSnapshot_IsRestoredAfterRollback(t *testing.T) {
	long(t)
	r := createdBy(t, Previous)
	s := r.store(t)
	want := s.lookAtRestorable(t, cluster.A)

	l := r.startLoad(t)
	l.roll(t, r.now)
	r.snapshot(t, r.now, "save", s.file("newer.snap"))
	l.roll(t, r.old)
	l.finish(t)

	s.restore(t, r.old, s.file("newer.snap"), want)
}

// snapshot runs `shimctl snapshot` on the primary.
func (r *rig) snapshot(t *testing.T, with cluster.Binaries, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	_, err := output(ctx, with.Shimctl, append([]string{"--socket", r.SocketPath(r.primary(t)), "snapshot"}, args...)...)
	must(t, err)
}

// restore changes the keys and leases, and checks that restoring the file brings back what is wanted.
func (s *stored) restore(t *testing.T, with cluster.Binaries, file string, want map[string]string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), askWithin)
	defer cancel()
	s.changeKeys(ctx, t)

	s.r.snapshot(t, with, "restore", "--replace", "--yes", file)
	s.r.waitArmed(t)
	for _, node := range cluster.DataNodes {
		compare(t, node, s.lookAtRestorable(t, node), want)
	}
}

// lookAtRestorable returns what every format of snapshots preserves: leases and the current keys.
func (s *stored) lookAtRestorable(t *testing.T, node string) map[string]string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), askWithin)
	defer cancel()

	at := &sight{t, node, map[string]string{}}
	s.lookAtPresent(ctx, at) // first, because a read waits for the engine, which a restore restarts
	s.lookAtLeases(ctx, at)
	return at.seen
}
