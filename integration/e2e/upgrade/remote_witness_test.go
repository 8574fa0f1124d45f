package upgrade

import (
	"slices"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
)

func TestRemoteWitness_NeedsTwoNewServers(t *testing.T) {
	lastWithout := Releases[slices.IndexFunc(Releases, func(r Release) bool { return r.Name == "0.5.0" })]
	r := createdBy(t, lastWithout)
	l := r.startLoad(t)
	shimctlRefuses := func(via, words string, args ...string) {
		t.Helper()
		out, err := output(t.Context(), r.now.Shimctl, append([]string{"--socket", r.SocketPath(via)}, args...)...)
		if err == nil || !strings.Contains(out, words) {
			t.Fatalf("shimctl %v on %s: %v; want a refusal with %q in:\n%s", args, via, err, words, out)
		}
	}

	t.Log("on site, mixed versions are armed, whichever is the primary, but the witness can't move")
	r.change(t, cluster.Witness, r.now)
	r.waitArmed(t)
	l.change(t, cluster.B, r.now)
	for range 2 {
		for _, via := range cluster.DataNodes {
			err := r.EnrollRemoteWitness(t.Context(), via)
			if err == nil || !strings.Contains(err.Error(), "upgrade a first") {
				t.Fatalf("EnrollRemoteWitness(%s) = %v; want a refusal", via, err)
			}
		}
		r.switchover(t, cluster.Other(r.primary(t)))
		r.waitArmed(t)
	}

	r.switchover(t, cluster.B)
	r.waitArmed(t)
	l.change(t, cluster.A, r.now)
	must(t, r.EnrollRemoteWitness(t.Context(), cluster.A))
	r.waitArmed(t)
	shimctlRefuses(cluster.B, "first bring it on site", "upgrade-check", "--to", lastWithout.Name)

	t.Log("a is rolled back, and serves as the standby and as the primary")
	r.change(t, cluster.A, r.old)
	servesUnarmed := func() {
		t.Helper()
		for _, via := range cluster.DataNodes {
			r.waitStatus(t, via, "not armed until a is upgraded", func(s *proto.StatusResponse) bool {
				return !s.GetArmed() && strings.Contains(strings.Join(s.GetNotArmed(), " "), "upgrade a")
			})
			l.waitWrite(t, via, l.Now())
			shimctlRefuses(via, "upgrade a first", "witness", "replace", "--yes", "--out", "-")
		}
	}
	servesUnarmed()
	r.switchover(t, cluster.A)
	servesUnarmed()

	t.Log("upgrade-check leads back")
	r.advised(t, cluster.B, "promote", cluster.B)
	r.switchover(t, cluster.B)
	r.advised(t, cluster.B, "upgrade", cluster.A)
	l.change(t, cluster.A, r.now)
	l.finish(t)
}

// 0.6.0 neither reports the witness's run, nor compares histories. That must not look like a copy or a split.
func TestRemoteWitness_RestartsBesideOneOlderMember(t *testing.T) {
	lastWithoutReports := Releases[slices.IndexFunc(Releases, func(r Release) bool { return r.Name == "0.6.0" })]

	for _, older := range cluster.Nodes {
		t.Run(older, func(t *testing.T) {
			r := createdBy(t, lastWithoutReports, func(o *cluster.Options) { o.RemoteWitness = true })
			for _, node := range cluster.Nodes {
				if node != older {
					r.change(t, node, r.now)
					r.waitArmed(t)
				}
			}
			l := r.startLoad(t)

			for range 2 { // so that an older server has both roles
				must(t, r.KillNode(cluster.Witness))
				must(t, r.Start(t.Context(), cluster.Witness))
				r.waitArmed(t)
				l.kill(t, r.primary(t))
			}

			for _, node := range cluster.DataNodes {
				r.waitStatus(t, node, "armed, without a split", func(s *proto.StatusResponse) bool {
					return s.GetArmed() && len(cluster.Self(s).GetSplitFrom()) == 0
				})
			}
			l.finish(t)
		})
	}
}
