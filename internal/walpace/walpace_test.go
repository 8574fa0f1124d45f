package walpace

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/timers"
)

// link is a standby that stores a fixed number of bytes per second.
type link struct {
	perSecond float64

	mu            sync.Mutex
	backlog, peak float64
	at            time.Time
}

func (l *link) add(bytes float64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.backlog = max(0, l.backlog-l.perSecond*time.Since(l.at).Seconds()) + bytes
	l.peak = max(l.peak, l.backlog)
	l.at = time.Now()
	return int64(l.backlog)
}

func (l *link) measure(context.Context) int64 { return l.add(0) }

// vacuum keeps its progress when it is canceled.
func (l *link) vacuum(bytes float64) Vacuum {
	return func(ctx context.Context, rate Rate) error {
		for step := float64(rate) * 1e3; bytes > 0; bytes -= step {
			if !timers.Sleep(ctx, time.Millisecond) {
				return ctx.Err()
			}
			l.add(step)
		}
		return nil
	}
}

func TestUpTo_FitsAnyStandby(t *testing.T) {
	const seed, bytes = 1, 100e6
	r := rand.New(rand.NewPCG(seed, 0))

	for range 30 {
		perSecond := 2.5e6 * (1 + 100*r.Float64()*r.Float64()*r.Float64())
		synctest.Test(t, func(t *testing.T) {
			l := &link{perSecond: perSecond, at: time.Now()}
			began := time.Now()
			err := Backlog(l.measure).UpTo(Fastest)(t.Context(), l.vacuum(bytes))

			took := time.Since(began).Seconds()
			shortest := bytes / min(perSecond, float64(Fastest)*1e6)
			if err != nil || l.peak > maxVacuumBacklog+MaxBacklog || took > 2.5*shortest {
				t.Errorf("seed %d, at %.1f MB/s: %v after %.1f s of at least %.1f, with a backlog of up to %.1f MB",
					seed, perSecond/1e6, err, took, shortest, l.peak/1e6)
			}
		})
	}
}

func TestUpTo_FinishesBesideAStalledStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &link{at: time.Now()}
		if err := Backlog(l.measure).UpTo(Fastest)(t.Context(), l.vacuum(20e6)); err != nil || l.peak < 20e6 {
			t.Errorf("got %v after %.0f bytes; want all of the work done", err, l.peak)
		}
	})
}

func TestUpTo_DoesNotRepeatAFailure(t *testing.T) {
	failure, calls := errors.New("disk full"), 0
	err := Backlog(None).UpTo(Fastest)(t.Context(), func(context.Context, Rate) error {
		calls++
		return failure
	})
	if !errors.Is(err, failure) || calls != 1 {
		t.Errorf("got %v after %d calls; want the failure after one", err, calls)
	}
}
