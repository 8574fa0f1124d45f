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
	eachRelease(t, func(t *testing.T, release Release) {
		if release.before("0.4.0") {
			t.Skip("this release has no scrub")
		}
		r := createdBy(t, release)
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
	})
}

// damageTemplate changes a page of pg_proc in template1, whose path is the same in every cluster.
func (r *rig) damageTemplate(t *testing.T, node string) {
	f, err := os.OpenFile(filepath.Join(r.DataDir(node), "pgdata/base/1/1255"), os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("damage"), 12_000)
	must(t, err)
}
