package vip

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"time"
)

func TestKeeper_WaitsWhileOldHolderDrains(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct{ drained, silent, released, want time.Duration }{
		"it drains":               {drained: time.Second, silent: never, released: never, want: time.Second},
		"it never finishes":       {drained: never, silent: never, released: never, want: drainFor},
		"it is silent":            {drained: never, released: never},
		"it falls silent":         {drained: never, silent: time.Second, released: never, want: time.Second},
		"it releases the address": {drained: never, silent: never, released: time.Second, want: time.Second},
		"idle, or an old version": {silent: never, released: never, want: leaveTo},
	} {
		t.Run(name, func(t *testing.T) {
			var began atomic.Pointer[time.Time]
			before := func(d time.Duration) bool { return began.Load() == nil || time.Since(*began.Load()) < d }
			inBubble(t, func(t *testing.T, r *rig) {
				began.Store(new(time.Now()))
				r.role.set(1)
				if c.want > 0 {
					if r.after(c.want - time.Millisecond); r.host.has(testVIP) {
						t.Errorf("taken before %v", c.want)
					}
				}
				if r.after(min(c.want, 2*checkEvery)); !r.host.has(testVIP) {
					t.Errorf("not taken after %v", c.want)
				}
			}, func(cfg *Config) {
				cfg.InTouch = func() bool { return before(c.silent) }
				cfg.PeerHolds = func(netip.Addr) bool { return before(c.released) }
				cfg.PeerDrains = func(netip.Addr) bool { return before(c.drained) }
			})
		})
	}
}

func TestKeeper_ReportsDraining(t *testing.T) {
	for name, c := range map[string]struct{ backlog, want time.Duration }{
		"nothing has waited":     {-time.Millisecond, 0},
		"requests have waited":   {600 * time.Millisecond, 600*time.Millisecond + passOn},
		"the backlog never ends": {time.Hour, drainFor},
	} {
		t.Run(name, func(t *testing.T) {
			var ends atomic.Pointer[time.Time]
			var changes atomic.Int32
			inBubble(t, func(t *testing.T, r *rig) {
				r.role.set(1)
				r.after(time.Second)
				ends.Store(new(time.Now().Add(c.backlog)))
				r.role.set(0)
				if c.want > 0 {
					if r.after(c.want - time.Millisecond); !r.Status()[0].Draining {
						t.Errorf("drained before %v", c.want)
					}
				}
				r.after(2 * checkEvery)
				if s := r.Status()[0]; s.Draining || !s.Held {
					t.Errorf("after %v: draining %v, held %v", c.want, s.Draining, s.Held)
				}
				if n := changes.Load(); c.want > 0 && n != 2 || c.want == 0 && n != 0 {
					t.Errorf("%d changes were reported", n)
				}
			}, inTouch, func(cfg *Config) {
				cfg.DrainChanged = func() { changes.Add(1) }
				cfg.LastBacklog = func() time.Time {
					if at := ends.Load(); at != nil && at.Before(time.Now()) {
						return *at
					}
					return time.Now()
				}
			})
		})
	}
}
