package state

import (
	"testing"
	"time"

	"kineshim/internal/damage"
	pb "kineshim/proto"
)

func TestSetVerdict_CountsCopiesAndRestartsTheCheck(t *testing.T) {
	f := streaming()
	f.SetVerdict(damage.Verdict{{Scope: damage.Applications}})
	f.SetVerdict(damage.Verdict{{Scope: damage.Keys}})
	f.Run.Table.Check.Note(damage.ErrMismatch, f.Now)
	f.SetVerdict(nil)
	if in := f.input().Local; in.Checked || in.CheckFailingFor > 0 || f.Postgres.DamageFound != 1 {
		t.Errorf("%+v, found %d times", f.Run.Table, f.Postgres.DamageFound)
	}
}

func TestPrevious_IsExpendableOnlyWithoutAnyDoubt(t *testing.T) {
	for name, c := range map[string]struct {
		change               func(*fixture)
		expendable, onlyCopy bool
	}{
		"an ordinary clone":      {func(*fixture) {}, true, false},
		"an unscrubbed repair":   {func(f *fixture) { f.Postgres.Data.Repair.Clones = 1 }, false, false},
		"the markers are unread": {func(f *fixture) { f.Postgres.Inspecting = true }, false, false},
		"damaged keys":           {func(f *fixture) { f.SetVerdict(damage.Verdict{{Scope: damage.Keys}}) }, false, false},
		"an application in the clone": {
			func(f *fixture) { f.SetVerdict(damage.Verdict{{Scope: damage.Applications}}) }, false, true},
		"an application on the source": {func(f *fixture) { f.hears("applications", &pb.Integrity{}) }, false, true},
	} {
		f := streaming()
		c.change(f)
		if f.PreviousIsExpendable() != c.expendable || f.PreviousMayBeOnlyCopy() != c.onlyCopy {
			t.Errorf("%s: expendable %v, the only copy %v", name, f.PreviousIsExpendable(), f.PreviousMayBeOnlyCopy())
		}
	}
}

func TestRepairObstacle_CloningStaysStoppedUntilVerify(t *testing.T) {
	f := streaming()
	f.SetVerdict(damage.Verdict{{Scope: damage.Files}})
	f.Postgres.Data.Repair.Clones, f.Repairs.SpaceChecked = maxRepairClones, true
	f.EndRecheck(&f.State, nil, f.Now)
	f.wait(365 * 24 * time.Hour)
	f.wantObstacle(t, "a year later", pb.RepairGaveUp)
	f.RetryRepairs()
	f.wantObstacle(t, "during the recheck", pb.RepairChecking)
	f.EndRecheck(&f.State, nil, f.Now)
	f.wantObstacle(t, "after it", "")
}
