package disk

import (
	"testing"

	"kineshim/internal/fsutil"
)

func TestState_ApplicationsStopBeforeTheDiskIsLow(t *testing.T) {
	if why := (State{}).StopsApplications(true); why != "" {
		t.Errorf("an unknown disk: %s", why)
	}
	for total := int64(512 << 20); total < 1<<45; total += total / 3 {
		with := func(free int64) State { return Of(fsutil.Usage{Free: free, Total: total}) }
		mark := with(0).StopMark()
		if s := with(mark - 1); s.StopsApplications(false) == "" || with(mark-64<<20).Low {
			t.Errorf("%d bytes: they stop too late", total)
		}
		if s := with(mark); s.StopsApplications(false) != "" || s.StopsApplications(true) == "" {
			t.Errorf("%d bytes: no hysteresis", total)
		}
		if why := with(total / 2).StopsApplications(true); why != "" {
			t.Errorf("a half empty disk: %s", why)
		}
	}
	usage := fsutil.Usage{Free: 1 << 39, Total: 1 << 40, Inodes: 1 << 20}
	usage.FreeInodes = usage.LowInodes()
	if s := Of(usage); s.Low || s.StopsApplications(false) == "" {
		t.Errorf("few inodes: %+v", s)
	}
}
