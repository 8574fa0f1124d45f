package upgrade

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// Each version's damaged primary hands over to the other version, which then repairs it.
func TestRepair_BetweenVersions(t *testing.T) {
	long(t)
	r := createdBy(t, Previous)
	r.change(t, cluster.B, r.now)
	r.waitArmed(t)
	r.damaged = true
	for range cluster.DataNodes {
		victim := r.primary(t)
		r.damageTemplate(t, victim)
		if r.Verify(t.Context()) == nil {
			t.Fatalf("%s has not found the damage", victim)
		}
		r.waitStatus(t, victim, victim+" is repaired", func(s *proto.StatusResponse) bool {
			return cluster.Self(s).GetIntegrity().GetRepairedUnixMilli() != 0
		})
		r.waitArmed(t)
		testenv.Eventually(t, "both copies are intact", func() error { return r.Verify(t.Context()) })
	}
}

// The standby is down, so no clone can end the finding that the release has stored.
func TestFinding_OfReleaseIsWithdrawn(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		if release.before("0.5.0-dev") {
			t.Skip("this release stores no evidence")
		}
		r := createdBy(t, release)
		r.damaged = true
		if r.primary(t) != cluster.A {
			r.switchover(t, cluster.A)
			r.waitArmed(t)
		}
		must(t, r.Stop(t.Context(), cluster.B))

		path := filepath.Join(r.DataDir(cluster.A), templateFile)
		intact, err := os.ReadFile(path)
		must(t, err)
		r.damageTemplate(t, cluster.A)
		_ = r.Verify(t.Context()) // it only starts the scrub, and fails for the standby in any case
		r.waitStatus(t, cluster.A, "the release has found the damage", func(s *proto.StatusResponse) bool {
			return cluster.Self(s).GetDataDamaged()
		})

		must(t, r.StopAll(t.Context()))
		must(t, os.WriteFile(path, intact, 0o600))
		for _, node := range []string{cluster.Witness, cluster.A} {
			r.use(t, node, r.now)
			must(t, r.Start(t.Context(), node))
		}
		r.waitStatus(t, cluster.A, "the finding is withdrawn", func(s *proto.StatusResponse) bool {
			self := cluster.Self(s)
			return self.GetIntegrity().GetWithdrawnUnixMilli() != 0 && !self.GetDataDamaged()
		})
	})
}

// templateFile is pg_proc in template1, whose path is the same in every cluster.
const templateFile = "pgdata/base/1/1255"

// damageTemplate changes a page of templateFile.
func (r *rig) damageTemplate(t *testing.T, node string) {
	f, err := os.OpenFile(filepath.Join(r.DataDir(node), templateFile), os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("damage"), 12_000)
	must(t, err)
}
