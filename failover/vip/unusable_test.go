package vip

import (
	"strings"
	"testing"
)

func TestStandby_ReportsAnAddressItCouldNotHold(t *testing.T) {
	for says, c := range map[string]struct {
		config func(*Config)
		fault  func(*fakeHost)
	}{
		"no carrier": {func(*Config) {}, func(h *fakeHost) { h.all[1].Up = false }},
		"eth0":       {func(c *Config) { c.VIPs[0].Interface = "eth0" }, func(h *fakeHost) { h.all[1].Name = "enp1s0" }},
		"hook": {func(c *Config) { c.VIPs[0].Hook, c.VIPs[0].HookOnly = []string{"/missing"}, true },
			func(*fakeHost) {}},
	} {
		inBubble(t, func(t *testing.T, r *rig) {
			r.host.set(c.fault)
			r.after(2 * idleEvery)
			if s := r.Status()[0]; !s.Unusable || !strings.Contains(s.Problem, says) {
				t.Errorf("%s: %+v", says, s)
			}
		}, c.config)
	}
	inBubble(t, func(t *testing.T, r *rig) {
		if s := r.Status()[0]; s.Unusable {
			t.Errorf("without a fault: %+v", s)
		}
	})
}
