package disk

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/fsutil"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
)

const gb = 1 << 30

func TestState_FreeSpaceHasHysteresis(t *testing.T) {
	var s State
	low := lowMark(3 * gb)
	for i, step := range []struct {
		free             int64
		low, full, roomy bool
	}{
		{gb, false, false, true},
		{2*low - 1, false, false, false},
		{low, false, false, false},
		{low - 1, true, false, false},
		{low + low/4, true, false, false}, // not recovered yet
		{full - 1, true, true, false},
		{full + 1, true, true, false}, // nor here
		{low, true, true, false},
		{low / 2 * 3, false, false, false},
		{2 * low, false, false, true},
	} {
		s.setUsage(fsutil.Usage{Free: step.free, Total: 3 * gb, FreeInodes: 1e5, Inodes: 2e5})
		if s.Low != step.low || s.Full != step.full || s.Roomy != step.roomy {
			t.Errorf("step %d, %d bytes free: %+v", i, step.free, s)
		}
		if (s.Trouble() != "") != step.low {
			t.Errorf("step %d: trouble %q", i, s.Trouble())
		}
	}
}

func TestState_InodesCountLikeBytes(t *testing.T) {
	var s State
	for i, step := range []struct {
		free             int64 // of 12,000
		low, full, roomy bool
		trouble          string
	}{
		{9000, false, false, true, ""},
		{1799, false, false, false, ""},
		{899, true, false, false, "its disk is nearly full: 899 inodes free of 12000 (df -i)"},
		{1000, true, false, false, "nearly full"},
		{0, true, true, false, "its disk is full: 0 inodes free"},
		{1000, true, true, false, "full"},
		{1350, false, false, false, ""},
		{1800, false, false, true, ""},
	} {
		s.setUsage(fsutil.Usage{Free: gb, Total: 3 * gb, FreeInodes: step.free, Inodes: 12_000})
		if s.Low != step.low || s.Full != step.full || s.Roomy != step.roomy {
			t.Errorf("step %d, %d inodes free: %+v", i, step.free, s)
		}
		if got := s.Trouble(); (got != "") != step.low || !strings.Contains(got, step.trouble) {
			t.Errorf("step %d: trouble %q, want %q", i, got, step.trouble)
		}
	}
	if s := Of(fsutil.Usage{Free: gb, Total: 3 * gb}); s.Low || s.Full || s.Refused() || !s.Roomy {
		t.Errorf("where inodes are not counted: %+v", s)
	}
}

// The role must have moved before the engine refuses writes. Its threshold is a twentieth, but at
// least 64 MiB and at most 1 GiB.
func TestState_LowPrecedesRefusedWrites(t *testing.T) {
	for _, total := range []int64{gb / 4, gb, 3 * gb, 10 * gb, 30 * gb, 1000 * gb} {
		refuses := max(64<<20, min(total/20, gb))
		if low := lowMark(total); low < refuses/4*5 {
			t.Errorf("of %d MB, %d MB are low, and %d MB make the engine refuse writes", total>>20, low>>20, refuses>>20)
		}
		if refuses < full {
			t.Errorf("of %d MB: full before writes are refused", total>>20)
		}
	}
}

func TestWatch_FailedOrHungWriteIsFailing(t *testing.T) {
	w := &Watch{}
	look := func(err error, done bool) string {
		w.begin()
		w.take(err, done, fsutil.Usage{Free: gb, Total: 2 * gb}, nil)
		return w.State().Failing
	}
	for _, err := range []error{nil, unix.ENOSPC, unix.EDQUOT} {
		if f := look(err, true); f != "" {
			t.Errorf("%v: failing: %s", err, f)
		}
	}
	for _, err := range []error{unix.EROFS, unix.EIO} {
		if f := look(err, true); !strings.Contains(f, err.Error()) {
			t.Errorf("%v: failing: %q", err, f)
		}
	}
	look(nil, true)
	if f := look(nil, false); f != "" {
		t.Errorf("a write that has just begun: %s", f)
	}
	w.began = time.Now().Add(-hungAfter - time.Second)
	if f := look(nil, false); !strings.Contains(f, "hung") {
		t.Errorf("a write that hangs: %q", f)
	}
	if f := look(nil, true); f != "" {
		t.Errorf("it finally succeeded: %q", f)
	}
}

func TestWatch_ReleasedInodesDoNotHideAFullDisk(t *testing.T) {
	for free, full := range map[int64]bool{fsutil.DataReserve: true, 1 << 19: false} {
		w := &Watch{}
		w.noteRelease()
		for range 2 {
			w.take(nil, true, fsutil.Usage{Free: gb, Total: 2 * gb, FreeInodes: free, Inodes: 1 << 20}, nil)
			if s := w.State(); s.Full != full {
				t.Errorf("%d inodes are free after the release: %+v", free, s)
			}
		}
	}
}

func TestWatch_RealDisk(t *testing.T) {
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	w := &Watch{Dir: dir, Data: filepath.Join(dir, "none")}
	done := make(chan struct{})
	go func() { defer close(done); w.Run(ctx, nil) }()
	testenv.Until(t, "the disk has been checked", func() bool { return w.State().Total != 0 })
	cancel()
	<-done
	if s := w.State(); s.Failing != "" || s.Free <= 0 || s.Free > s.Total {
		t.Errorf("%+v", s)
	}
	if _, err := os.Stat(filepath.Join(dir, probeName)); err != nil {
		t.Error(err)
	}
}

func TestState_RefusedMatchesEngineThreshold(t *testing.T) {
	const grain = 64 // bytes, for rounding
	for _, total := range []int64{gb / 4, gb, 3 * gb, 10 * gb, 30 * gb, 1000 * gb} {
		refuses := max(64<<20, min(total/20, gb))
		below, above := Of(fsutil.Usage{Free: refuses - grain, Total: total}),
			Of(fsutil.Usage{Free: refuses + grain, Total: total})
		if !below.Refused() || above.Refused() {
			t.Errorf("of %d MB, the engine refuses writes below %d MB, here it is %d", total>>20, refuses>>20,
				below.RefusedMark()>>20)
		}
	}
}

func TestLook_ReportsFreeSpace(t *testing.T) {
	s, err := Look(t.TempDir())
	if err != nil || s.Total == 0 || s.Free > s.Total || s.Low != (s.Free < s.LowMark()) {
		t.Errorf("%+v, %v", s, err)
	}
	if _, err := Look(filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("no error for a directory that is not there")
	}
}
