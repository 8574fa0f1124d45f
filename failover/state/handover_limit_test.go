package state

import (
	"testing"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/damage"
	pb "kineshim/proto"
)

func TestHandoverLimit_CountsOnlyFindingsInApplications(t *testing.T) {
	for _, c := range []struct {
		why   string
		scope damage.Scope
		want  bool
	}{
		{decide.WhyBetterCopy, damage.Applications, true},
		{decide.WhyBetterCopy, damage.Files, false},
		{decide.WhyBetterCopy, damage.Keys, false},
		{"a virtual address is unreachable", damage.Applications, false},
	} {
		f := serving()
		f.SetVerdict(damage.Verdict{{Scope: c.scope}})
		f.countHandover(c.why, f.Now)
		f.Cloned()
		if got := f.input().Local.HandedOverRecently; got != c.want {
			t.Errorf("%+v: HandedOverRecently = %t", c, got)
		}
	}
}

func TestHandoverLimit_LastsADayDespiteAWrongClock(t *testing.T) {
	for elapsed, want := range map[time.Duration]string{
		0:                              pb.RepairHandoverLimit,
		handoverInterval - time.Second: pb.RepairHandoverLimit,
		handoverInterval:               "",
		-time.Hour:                     pb.RepairHandoverLimit,
		-365 * 24 * time.Hour:          "",
	} {
		f := serving()
		f.SetVerdict(damage.Verdict{{Scope: damage.Applications}})
		f.countHandover(decide.WhyBetterCopy, f.Now)
		f.wait(elapsed)
		f.wantObstacle(t, "after "+elapsed.String(), want)
	}
}

func TestHandoverLimit_IsReportedOnlyWhileItIsTheObstacle(t *testing.T) {
	f := serving()
	f.SetVerdict(damage.Verdict{{Scope: damage.Applications}})
	f.Requests.BeginSwitchover("b", decide.WhyBetterCopy, f.Now)
	f.countHandover(decide.WhyBetterCopy, f.Now)
	f.wantObstacle(t, "during the switchover", "")

	f.wait(SwitchoverTimeout)
	f.Decide(new(f.input()), f.Now)
	f.wantObstacle(t, "after it has failed", pb.RepairHandoverLimit)

	f.hears("files", &pb.Integrity{})
	f.wantObstacle(t, "with a worse standby", pb.RepairChecking)
}
