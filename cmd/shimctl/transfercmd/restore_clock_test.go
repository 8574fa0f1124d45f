package transfercmd

import (
	"testing"
	"time"

	"kineshim/kineshim/snapshot"
)

func TestClockWarning_OnlyForWrongClocks(t *testing.T) {
	taken := time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC)
	saved, restored := snapshot.Header{Revision: 9, Taken: taken}, snapshot.Header{Revision: taken.UnixMicro()}
	for name, c := range map[string]struct {
		header snapshot.Header
		now    time.Time
		warns  bool
	}{
		"a week later":        {saved, taken.AddDate(0, 0, 7), false},
		"a second early":      {saved, taken.Add(-time.Second), false},
		"no time in the file": {restored, taken.Add(time.Hour), false},
		"before the snapshot": {saved, taken.AddDate(0, 0, -7), true},
		"behind the revision": {restored, taken.Add(-time.Hour), true},
		"unset":               {snapshot.Header{Revision: 9}, time.Unix(60, 0), true},
	} {
		if got := ClockWarning(c.header, c.now); (got != "") != c.warns {
			t.Errorf("%s: %q", name, got)
		}
	}
}
