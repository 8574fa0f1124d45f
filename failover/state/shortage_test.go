package state

import (
	"slices"
	"syscall"
	"testing"

	"kineshim/internal/damage"
	"kineshim/postgres"
	pb "kineshim/proto"
)

var (
	failedRead = damage.Finding{Scope: damage.Keys, Check: damage.TableEnd, What: "ERROR: failed (SQLSTATE XX000)"}
	wrongKeys  = damage.Finding{Scope: damage.Keys, Check: damage.TableLoad, What: "mismatch: rows are missing"}
)

// withFindings returns a standby whose first recheck has confirmed the findings.
func withFindings(found ...damage.Finding) *fixture {
	f := streaming()
	f.SetVerdict(found)
	f.CloneSpaceChecked(nil)
	f.EndRecheck(&f.State, nil, f.Now)
	return f
}

func TestSpaceReturned_RechecksOnlyFindingsThatRestOnErrors(t *testing.T) {
	lostWAL := damage.CorruptWAL(1, 2, syscall.EIO.Error())
	f := withFindings(wrongKeys, lostWAL)
	f.SpaceReturned()
	if f.RecheckDue(f.Now) {
		t.Error("a recheck is due, although no finding rests on an error")
	}

	f = withFindings(wrongKeys, lostWAL, failedRead)
	f.SpaceReturned()
	if got := f.FindingsToRecheck(); !f.RecheckDue(f.Now) || !slices.Equal(got, damage.Verdict{failedRead}) {
		t.Errorf("RecheckDue() = %v, for %v; want true, for %v", f.RecheckDue(f.Now), got, failedRead)
	}

	f.RetryRepairs()
	f.SpaceReturned()
	if got := f.FindingsToRecheck(); len(got) != 3 {
		t.Errorf("after shimctl verify, the recheck covers %v; want all findings", got)
	}
}

func TestRepairObstacle_RecheckPrecedesACloneThatBeginsToFit(t *testing.T) {
	f := withFindings(failedRead)
	f.CloneSpaceChecked(postgres.ErrNoRoom)
	f.wantObstacle(t, "on a full disk", pb.RepairNoSpace)
	f.CloneSpaceChecked(nil)
	f.wantObstacle(t, "when the space is back", pb.RepairChecking)
	f.EndRecheck(&f.State, nil, f.Now)
	f.CloneSpaceChecked(nil)
	f.wantObstacle(t, "after the recheck", "")
}

func TestEndRecheck_RetriesSoonAfterAShortage(t *testing.T) {
	f := withFindings(failedRead)
	for range 20 {
		f.EndRecheck(&f.State, syscall.EMFILE, f.Now)
		f.wantObstacle(t, "without descriptors", pb.RepairChecking)
		f.wait(recheckRetry)
		if !f.RecheckDue(f.Now) {
			t.Fatalf("no recheck is due after %v", recheckRetry)
		}
	}

	f.SetVerdict(damage.Verdict{failedRead, wrongKeys})
	f.wantObstacle(t, "with damage that no shortage explains", "")
}
