package daemon

import (
	"context"
	"log/slog"
	"testing"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/raftwitness/member"
	"kineshim/status/members"
	"kineshim/status/witnesschecks"
)

func TestAlarmView_FailedVoterStillSeesTheDisk(t *testing.T) {
	voting, fail := context.WithCancel(t.Context())
	fail()
	id := member.Identity{Name: "w"}
	v := &voter{id: id, voting: voting, health: members.NewHealth(members.New(id))}
	w := &witness{disk: witnesschecks.NewDiskWatch(t.TempDir(), slog.New(slog.DiscardHandler))}
	w.voters.Store(&[]*voter{v})

	w.disk.Update(fsutil.Usage{})
	if c := w.alarmView(v).Report.Get(healthcode.DiskTrouble, "w"); !c.Fails() || !c.Unsupported {
		t.Errorf("full disk: %+v", c)
	}

	w.disk.Update(fsutil.Usage{Free: 1 << 30})
	if c := w.alarmView(v).Report.Get(healthcode.DiskTrouble, "w"); c.Status != health.OK || c.Unsupported {
		t.Errorf("healthy disk: %+v", c)
	}
}
