package wait

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestUntil_ReportsLastResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := Until(ctx, "it works", func() string {
			if deadline, _ := ctx.Deadline(); time.Until(deadline) <= pollEvery {
				return "time is up"
			}
			return "it is broken"
		})
		if !errors.Is(err, context.DeadlineExceeded) || !strings.HasSuffix(err.Error(), "last: it is broken") {
			t.Error(err)
		}
	})
}

func TestFor_StopsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if !For(ctx, 100*time.Millisecond) || For(ctx, time.Hour) || For(ctx, 0) {
			t.Error("For(100 ms) must be true; For(1 h), and all after the context's end, false")
		}
	})
}

func TestAtRate_SlowWorkersSkipActions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			each time.Duration // action
			want int           // of 100 in a second, by two workers
		}{{time.Millisecond, 99}, {100 * time.Millisecond, 22}} {
			var actions atomic.Int64
			AtRate(t.Context(), 100, time.Second, 2, func(_ int, due <-chan struct{}) {
				for range due {
					time.Sleep(c.each)
					actions.Add(1)
				}
			})
			if got := int(actions.Load()); got < c.want-1 || got > c.want+1 {
				t.Errorf("%d actions of %v, want about %d", got, c.each, c.want)
			}
		}
	})
}
