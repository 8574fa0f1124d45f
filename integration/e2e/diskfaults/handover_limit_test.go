package diskfaults

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/postgres"
	"kineshim/postgres/statedir"
	"kineshim/proto"
)

func (r *rig) repairRecord(node string) string {
	return filepath.Join(r.DataDir(node), "postgres", "repaired.json")
}

// hasHandedOver reports whether a node has stored its automatic switchover of the day.
func (r *rig) hasHandedOver(node string) bool {
	var repair postgres.Repair
	_, err := statedir.ReadMarker(r.repairRecord(node), &repair)
	return err == nil && !repair.HandedOverAt.IsZero()
}

// damagePrimary has the primary find a damaged page in a table.
func (r *rig) damagePrimary(primary, database, table string) {
	r.flipByte(primary, r.settledFile(primary, database, table))
	r.findsDamage(primary)
}

// handsOver expects the other node to take over, and to repair the old primary.
func (r *rig) handsOver(old string) {
	r.serves(cluster.Other(old))
	r.endsHealthy()
}

// awaitsOperator expects a damaged primary to keep serving, and to report the limit to both nodes.
func (r *rig) awaitsOperator(primary string) {
	r.staysArmed(primary)
	for _, node := range cluster.DataNodes {
		r.untilStatus(node, "the limit is reported", func(s *proto.StatusResponse) bool {
			state := s.Member(r.Name(primary)).GetState()
			return state.GetGateOpen() && state.GetIntegrity().GetRepairObstacle() == proto.RepairHandoverLimit
		})
	}
}

func TestHandoverLimit_SecondFindingNeedsTheAdvisedSwitchover(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	r.damagePrimary(a, shop, "sold")
	r.handsOver(a)
	if !r.hasHandedOver(a) || r.hasHandedOver(b) {
		t.Fatalf("the switchover must be stored on %s, and only there", a)
	}

	// The limit outlives that clone, and a restart.
	r.cutPower(a)
	r.must(r.Start(r.ctx, a))
	r.armed()
	r.switchTo(a)
	r.damagePrimary(a, shop, "sold")
	r.awaitsOperator(a)

	r.must(r.follow(a, `promote \w+`, ""))
	r.handsOver(a)

	// It doesn't apply to our own databases.
	r.switchTo(a)
	r.damagePrimary(a, kubernetes, "kine")
	r.handsOver(a)
	r.compare(a, b)
	r.must(r.amcheck(b, shop))
}

func TestHandoverLimit_HoldsWithoutItsFileAndAllowsAFailover(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	r.must(os.MkdirAll(filepath.Join(r.repairRecord(a), "neither readable nor writable"), 0o700))
	r.damagePrimary(a, shop, "sold")
	r.handsOver(a)

	r.switchTo(a)
	r.damagePrimary(a, shop, "sold")
	r.awaitsOperator(a)

	r.must(r.KillPostgres(a))
	r.handsOver(a)
	r.compare(a, b)
}
