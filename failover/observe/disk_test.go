package observe

import (
	"context"
	"testing"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/internal/damage"
	"kineshim/internal/disk"
	"kineshim/internal/record/recordtest"
)

// diskHistory reports its states, and returns.
type diskHistory struct {
	datanode.Disk
	states []disk.State
}

func (d diskHistory) Run(_ context.Context, changed func(disk.State)) {
	for _, s := range d.states {
		changed(s)
	}
}

func TestWatchDisk_RequestsARecheckWhenSpaceReturns(t *testing.T) {
	full, free := disk.State{Low: true, Full: true}, disk.State{}
	for name, c := range map[string]struct {
		states []disk.State
		want   bool
	}{
		"still full": {[]disk.State{full}, false},
		"never full": {[]disk.State{{Failing: "read-only"}, free}, false},
		"freed":      {[]disk.State{full, free}, true},
	} {
		f := nodetest.New("b", recordtest.Paired()).Following(1)
		f.S.SetVerdict(damage.Verdict{{Scope: damage.Keys, Check: damage.TableEnd, What: "failed (SQLSTATE 58030)"}})
		f.S.EndRecheck(f.S, nil, f.Now())

		f.Disk = diskHistory{states: c.states}
		watchDisk(t.Context(), f.Node)
		if got := f.S.RecheckDue(f.Now()); got != c.want {
			t.Errorf("%s: RecheckDue() = %v, want %v", name, got, c.want)
		}
	}
}
