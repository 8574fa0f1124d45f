package witnesschecks

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"kineshim/internal/fsutil"
)

func TestDiskWatch_WarnsWhenNearlyFull(t *testing.T) {
	var out bytes.Buffer
	d := NewDiskWatch(t.TempDir(), slog.New(slog.NewTextHandler(&out, nil)))
	for i, step := range []struct {
		room fsutil.Usage
		low  bool
		says string
	}{
		{fsutil.Usage{Free: 1 << 30, FreeInodes: 1000, Inodes: 2000}, false, ""},
		{fsutil.Usage{Free: 1 << 30, FreeInodes: 255, Inodes: 2000}, true, "df -i"},
		{fsutil.Usage{Free: 1 << 30, FreeInodes: 0, Inodes: 2000}, true, ""},
		{fsutil.Usage{Free: 1 << 30}, false, "free space again"}, // not counted
		{fsutil.Usage{Free: 1 << 20}, true, "nearly full"},
		{fsutil.Usage{Free: 1 << 30}, false, "free space again"},
		{fsutil.Usage{Free: 1 << 30, ReadOnly: true}, true, "read-only"},
	} {
		out.Reset()
		d.Update(step.room)
		if got := d.Last(); got.Low != step.low {
			t.Errorf("step %d: %+v", i, got)
		}
		if says := out.String(); (says != "") != (step.says != "") || !strings.Contains(says, step.says) {
			t.Errorf("step %d: the log says %q, want %q", i, says, step.says)
		}
	}
	d.Check()
	if got := d.Last(); got.FreeBytes == 0 {
		t.Errorf("the real disk: %+v", got)
	}
}
