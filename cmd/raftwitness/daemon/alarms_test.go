package daemon

import (
	"context"
	"log/slog"
	"testing"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/raftwitness/member"
	"kineshim/status/members"
)

func TestAlarmView_FailedVoterStillSeesTheDisk(t *testing.T) {
	voting, fail := context.WithCancel(t.Context())
	fail()
	id := member.Identity{Name: "w"}
	v := &voter{id: id, voting: voting, health: members.NewHealth(members.New(id))}
	w := &witness{disk: newDiskWatch(t.TempDir(), slog.New(slog.DiscardHandler))}
	w.voters.Store(&[]*voter{v})

	w.disk.update(fsutil.Usage{})
	if c := w.alarmView(v).Report.Get(health.DiskTrouble, "w"); !c.Fails() || !c.Unsupported {
		t.Errorf("full disk: %+v", c)
	}

	w.disk.update(fsutil.Usage{Free: lowBytes})
	if c := w.alarmView(v).Report.Get(health.DiskTrouble, "w"); c.Status != health.OK || c.Unsupported {
		t.Errorf("healthy disk: %+v", c)
	}
}
