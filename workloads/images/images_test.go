package images

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/timers"
	"kineshim/workloads/rules"
)

const diskBytes, bytesPerSecond = 100 << 30, 100 << 20

// simulatedStore has at most one image, whose pull fills the disk for some seconds.
type simulatedStore struct {
	free           atomic.Int64
	present        bool
	pulls, seconds int
	failure        error
}

func (s *simulatedStore) inspect(context.Context, string) (bool, string, error) {
	return s.present, "", nil
}

func (s *simulatedStore) space(context.Context) (fsutil.Usage, error) {
	return fsutil.Usage{Total: diskBytes, Free: s.free.Load()}, nil
}

func (s *simulatedStore) pull(ctx context.Context, _ string) error {
	s.pulls++
	for range s.seconds {
		if !timers.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
		s.free.Add(-bytesPerSecond)
	}
	s.present = s.failure == nil
	return s.failure
}

func newPuller(t *testing.T) (puller, *simulatedStore) {
	s := &simulatedStore{}
	s.free.Store(diskBytes)
	return puller{store: s, gcPercent: 85, attemptsFile: filepath.Join(t.TempDir(), "attempts"), backOff: true}, s
}

func (p puller) report(t *testing.T, image rules.Image) string {
	t.Helper()
	missing, err := p.run(t.Context(), []rules.Image{image})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(missing, "\n")
}

func TestPuller_PullsInTwoDays(t *testing.T) {
	for name, test := range map[string]struct {
		image   rules.Image
		failure error
		deleted bool
		pulls   int
		says    string
	}{
		"kept":              {pulls: 1},
		"garbage collected": {deleted: true, pulls: 2, says: "garbage collection"},
		"rate limited":      {failure: errors.New(`"https://cdn/blob?signature=x": 429`), pulls: 15, says: `blob": 429`},
		"too large":         {image: rules.Image{CompressedBytes: diskBytes / 4}, says: "disk space"},
		"never":             {image: rules.Image{Name: "a\n\x1b", NeverPull: true}, says: `a\n\x1b`},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, s := newPuller(t)
			s.failure = test.failure
			var report string
			for range 48 * 30 {
				report = p.report(t, test.image)
				s.present = s.present && !test.deleted
				time.Sleep(2 * time.Minute)
			}
			if s.pulls != test.pulls || !strings.Contains(report, test.says) || (report == "") != (test.says == "") {
				t.Errorf("%s: %d pulls, report %q", name, s.pulls, report)
			}
		})
	}
}

func TestPuller_UnknownSizeNeverCausesGarbageCollection(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			p, s := newPuller(t)
			p.gcPercent = 50 + random.Int64N(51)
			s.seconds = random.IntN(500)
			before := random.Int64N(diskBytes)
			s.free.Store(before)
			report := p.report(t, rules.Image{})
			floor := diskBytes / 100 * max(14, 100-p.gcPercent)
			fits := before-int64(s.seconds)*bytesPerSecond > floor+diskBytes/20
			if s.free.Load() < min(before, floor) || s.present != (report == "") || fits && !s.present {
				t.Errorf("seed %d: %d of %d bytes left, report %q", seed, s.free.Load(), before, report)
			}
		})
	}
}

// The kubelet keeps a disk with many old images between 80% and 85% full.
func TestPuller_PullsOnAgedDisk(t *testing.T) {
	for usedPercent, want := range map[int64]bool{80: true, 83: true, 84: false} {
		p, s := newPuller(t)
		s.free.Store(diskBytes / 100 * (100 - usedPercent))

		report := p.report(t, rules.Image{CompressedBytes: 200 << 20})
		if s.present != want || strings.Contains(report, "rmi --prune") == want {
			t.Errorf("%d%% full: pulled = %v with report %q, want %v", usedPercent, s.present, report, want)
		}
	}
}
